"""Networking: HTTP and TCP clients for members, and isolated networks whose links can be shaped.

In an isolated network, each member has its own network namespace, and a switch connects them.
"""
