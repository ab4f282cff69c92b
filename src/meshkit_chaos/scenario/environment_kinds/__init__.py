"""The file format and capabilities of each kind of environment: one package per kind, listed in ``registry``.

Other code calls ``kind_of`` and never compares a kind's name. A kind is imported only if a file names it.
"""
