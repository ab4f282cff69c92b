"""Make the helpers of the run, notify, gate and judge tests importable, and skip version tests without the first release."""

from __future__ import annotations

import shutil
import subprocess
import sys
from pathlib import Path

for directory in ("run", "notify", "gate", "judge"):
    sys.path.insert(0, str(Path(__file__).parents[1] / directory))


def _has_first_version() -> bool:
    """Return whether git has the first release's source. A shallow checkout lacks it, and no package provides it."""
    arguments = ["git", "cat-file", "-e", "debb4f9:src"]
    return bool(shutil.which("git")) and subprocess.run(arguments, cwd=Path(__file__).parent, check=False).returncode == 0


collect_ignore = [] if _has_first_version() else ["test_history_versions.py"]
