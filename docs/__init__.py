"""The manual. It is a package only so that docs.generate can be imported."""
