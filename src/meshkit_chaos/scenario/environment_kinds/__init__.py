"""The file format and capabilities of each kind of environment: one package per kind, listed in ``registry``."""
