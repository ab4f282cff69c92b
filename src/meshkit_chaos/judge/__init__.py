"""A record → its verdict: assumptions, the convergence estimator, objectives, repeats. Pure; judges again any time.

The way in is ``judge.judge``. Nothing is imported here: who only reads verdicts, as the gate does, loads no evaluator.
"""
