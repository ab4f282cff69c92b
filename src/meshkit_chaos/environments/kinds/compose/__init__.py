"""The `compose` environment kind, whose members are the containers of a Docker Compose project.

``environment.py`` combines the other modules of this package.
"""
