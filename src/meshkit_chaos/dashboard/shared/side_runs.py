"""The notes about runs that show nothing about a branch's current state."""

from __future__ import annotations

from typing import Final

EXPERIMENT: Final = "a newer run with uncommitted changes or another commit's files does not count"
OLDER_COMMIT: Final = "a newer run of an older commit does not count"
