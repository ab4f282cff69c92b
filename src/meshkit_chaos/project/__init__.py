"""The project file, ``chaos-project.yaml``, which holds the defaults of all commands and the settings of CI jobs."""
