"""Runs the intervals. A turn's result flows one way:

    decision.py                 the nodes' findings, a push or a report decide whether the turn has passed
    measurement/health.py       that result is up, down or unmeasured
    measurement/counting.py     the time since the previous turn is counted accordingly
    points/scoring.py           the turn earns a reward or a penalty
    money/cuts.py               at a period's end, the time and the points become the period's figures

interval_commands.py opens and closes an interval, and pipeline.py takes each turn through these steps.
"""
