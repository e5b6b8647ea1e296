"""What an application gives to its node, and the requests and replies that pass between the two.

Start reading at application.py. raft/worker/access.py has the calls in the other direction.
"""
