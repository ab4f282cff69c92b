"""Members are the containers of a Docker Compose project. Start with ``driver``, then ``environment``.

Containers outlive the runner and its machine, so their marker is a label, and their network rules expire at their deadline.
Services that the environment file does not list appear as one participant, ``UNLISTED``, so that network faults and the
fingerprint cover them.
"""
