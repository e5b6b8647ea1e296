"""The parts of a running node.

*The worker* is the thread that runs the loop in raft/node.py, and an *iteration* is one pass of that loop.
The worker owns each part unless the part's docstring says otherwise. *The machine* is the replicated state
machine (raft/application.py). A parameter named `now` is monotonic time in milliseconds.
"""
