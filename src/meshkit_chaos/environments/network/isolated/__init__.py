"""A private network of namespaces for local members, whose links can be shaped. Start with ``client``.

Each member has its own namespace, whose only device leads to a switch process. The switch's treatment of a packet is a pure
function, in ``packets`` and ``links``. Marked processes hold all of these resources, which disappear with them. Scrapes and
probes reach members from inside their namespaces, so a network fault does not affect the measurement, unless a probe runs
``from`` a client.
"""
