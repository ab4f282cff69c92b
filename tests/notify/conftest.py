"""Make the helpers of the gate, history and run tests, and the docs scripts, importable from the notify tests."""

from __future__ import annotations

import sys
from pathlib import Path

for directory in ("gate", "history", "run"):
    sys.path.insert(0, str(Path(__file__).parents[1] / directory))
sys.path.append(str(Path(__file__).parents[2] / "docs"))
