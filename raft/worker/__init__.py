"""The Raft loop (loop.py), and the parts that it is made of.

*The worker* is the thread that runs that loop, and an *iteration* is one pass of that loop.
The worker owns each part unless the part's docstring says otherwise. *The machine* is the replicated state
machine (raft/application/replicated.py). A parameter named `now` is monotonic time in milliseconds.
"""
