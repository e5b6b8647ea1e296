"""Stores the ledger's history in MongoDB, and reads reports from it. Start reading at client.py."""

if __name__ == "database":  # imported by its folder's name in a checkout
    from super_node.runtime.old_names import become_alias

    become_alias(__name__)
