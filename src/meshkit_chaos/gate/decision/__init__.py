"""The three steps of a decision: ``classification``, ``table`` and ``advice``. Start with ``evaluate``.

``classification`` says what each result is worth, ``table`` decides each scenario, and ``advice`` words the next step. No step
changes the input of another. All of them are pure functions of the values in ``evidence`` and ``cases``.
"""
