"""``kind: compose`` in an environment document: members are the containers of a compose project."""
