"""Read secrets from environment variables."""

import os
import re
from collections.abc import Mapping
from typing import Final

_AZURE_MACRO: Final = re.compile(r"\$\([A-Za-z0-9_.-]+\)")


def read_secret_variable(name: str, variables: Mapping[str, str] | None = None) -> str | None:
    """Return the value of an environment variable, or None if it is not set. ``variables`` replaces ``os.environ``.

    Azure Pipelines passes the text ``$(NAME)`` if the pipeline variable NAME is undefined, so such a value counts as not set.
    """
    value = (os.environ if variables is None else variables).get(name)
    return None if value is None or _AZURE_MACRO.fullmatch(value.strip()) else value
