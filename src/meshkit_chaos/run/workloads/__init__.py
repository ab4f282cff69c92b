"""The clients that send operations to the system during a run. Start with ``runner``.

The clients share the runner's event loop. Each records an invocation before it sends, and the completion after the response, so
the order of the records is the real order, and no clock or stall can cause a false anomaly. Nothing slow may run on that loop,
because a pause before a crash gives a server time to sync. Scans of ``/proc``, disk syncs and launches use threads.
"""
