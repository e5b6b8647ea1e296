"""The replicated state machine of the product: keys, users and the ledger. Start reading at machine.py."""
