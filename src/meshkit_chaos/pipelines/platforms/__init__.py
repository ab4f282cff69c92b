"""The CI platforms: one ``CiPlatform`` each, registered in ``table.py``."""
