"""The nftables and tc rules of network faults, which the drivers for containers and pods share.

A helper container installs them. It is started before the injection and takes requests on its standard input, so that the time
of a fault is precise. Both ends of a link enforce a cut, because a restarted container has no rules. Start with ``rules``.
"""
