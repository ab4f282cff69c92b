"""The YAML keys of scenario and environment files, as pydantic models. Start with ``scenarios``."""
