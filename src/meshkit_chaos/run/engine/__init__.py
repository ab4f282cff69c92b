"""One run, from deployment to teardown.

Start with ``state_machine``, which has the rules, and ``event_loop``, which acts on them.
"""
