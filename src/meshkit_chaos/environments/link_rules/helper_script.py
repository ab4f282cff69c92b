"""The shell script of the helper that installs rules in a member's network namespace."""

from __future__ import annotations

from importlib.resources import files
from typing import Final

NETWORK_HELPER_SCRIPT: Final = files(__package__).joinpath("network_helper.sh").read_text(encoding="utf-8")
