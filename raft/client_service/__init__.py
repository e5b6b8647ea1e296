"""A node's side of its connections to RaftClients. Start reading at clients.py."""
