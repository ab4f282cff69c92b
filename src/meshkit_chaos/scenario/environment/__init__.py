"""The frozen model of an environment file, and ``extends``. Start with ``model``."""
