"""MongoDB: the client, the documents, and the thread that brings the ledger's outcomes there."""

if __name__ == "database":  # imported by its folder's name in a checkout
    from super_node.runtime.old_names import become_alias

    become_alias(__name__)
