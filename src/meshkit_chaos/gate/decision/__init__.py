"""The three steps of a decision: ``classification``, ``table`` and ``advice``. Start with ``evaluate``.

``classification`` says what each result is worth, ``table`` decides each scenario, and ``advice`` words the next step. No step
changes the input of another. ``damage`` closes the gate if damage or a restored index may hide a failure.
"""
