"""Ways of grouping and reading stored results, which the gate, notifications and the dashboard share.

Start with ``clusters``.

The dashboard, ``trend`` and ``compare`` use scenarios' current ids (``renames``). The gate reads the recorded ids, and counts a
build's failures under every id that a scenario has had.
"""
