"""The project file, ``chaos-project.yaml``. Start with ``settings``."""
