"""The supported CI platforms. Each is a ``CiPlatform`` that is listed in ``registry.py``."""
