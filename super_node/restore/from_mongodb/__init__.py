"""Updates a backup's ledger from MongoDB: reading.py reads the rows, and history.py applies them."""
