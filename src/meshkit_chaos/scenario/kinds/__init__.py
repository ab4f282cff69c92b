"""Kinds of environments as documents know them: a folder for each, listed in ``table``. Pure."""
