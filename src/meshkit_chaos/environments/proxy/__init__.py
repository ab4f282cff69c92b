"""The proxy that injects faults into the connections and requests to a member or dependency, which it calls its *service*.

Each proxy is a process of its environment. ``client`` starts and controls it, and ``server`` is its main loop. A ``connection``
joins a caller's socket with one to the service, and ``http1`` and ``http2`` find the requests in it. Libraries do all parsing.
``callers`` and ``bypass`` find the callers that never reach the proxy.
"""
