"""Make the helpers of the run, notify, gate and judge tests importable."""

from __future__ import annotations

import sys
from pathlib import Path

for directory in ("run", "notify", "gate", "judge"):
    sys.path.insert(0, str(Path(__file__).parents[1] / directory))
