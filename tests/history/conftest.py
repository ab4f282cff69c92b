"""Whole runs are built by the tests of the run; trackers and chats are those of the tests of delivery."""

from __future__ import annotations

import shutil
import subprocess
import sys
from pathlib import Path

for room in ("run", "notify", "gate", "judge"):
    sys.path.insert(0, str(Path(__file__).parents[1] / room))


def _has_first_version() -> bool:
    """Return whether git has the first release's source. A shallow checkout lacks it, and no package provides it."""
    asked = ["git", "cat-file", "-e", "debb4f9:src"]
    return bool(shutil.which("git")) and subprocess.run(asked, cwd=Path(__file__).parent, check=False).returncode == 0


collect_ignore = [] if _has_first_version() else ["test_history_versions.py"]
