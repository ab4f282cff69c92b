"""One run, from deployment to teardown.

Start with ``state_machine``, which has the rules, and ``event_loop``, which acts on them.

The state machine is a pure function from a state, an input and the time to a new state and commands. The loop takes a command,
journals the intent, acts, journals the outcome, and feeds the outcome back.

In the baseline, the steady state must hold; otherwise nothing is injected and the run is invalid. Settle lasts until every
objective has been observed long enough, but only the evaluation interprets the samples. Verify checks the fingerprint, and the
indicators that must be good again. ``injections`` defers an undo call that another fault on the same member prevents.
"""
