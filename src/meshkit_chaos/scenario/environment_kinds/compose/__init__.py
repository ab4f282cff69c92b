"""The ``compose`` environment kind: members are the containers of a Docker Compose project."""
