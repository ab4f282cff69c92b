"""Members as the containers of a compose project. ``environment.py`` puts the parts together."""
