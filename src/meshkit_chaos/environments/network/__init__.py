"""How the tool reaches members, and the network in which it can cut their links.

Start with ``http_clients`` or ``isolated``.
"""
