"""Stores the ledger's history in MongoDB, and reads reports from it. Start reading at client.py."""

import sys
from importlib import import_module

# In a checkout, `database.client` is also a name of super_node.database.client. The empty path keeps Python
# from loading a second copy of any other module.
if __name__ == "database":
    __path__ = []
    client = import_module("super_node.database.client")
    sys.modules["database.client"] = client
