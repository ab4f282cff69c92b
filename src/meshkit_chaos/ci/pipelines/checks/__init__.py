"""The rules of ``pipelines check``. Start with ``repository``."""
