"""Members are the containers of a Docker Compose project. Start with ``driver``, then ``environment``."""
