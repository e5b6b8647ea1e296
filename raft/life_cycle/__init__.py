"""Opens a node's disk and network, and follows its states from start to stop."""
