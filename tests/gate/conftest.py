"""Make the helpers in ``tests/run`` and ``tests/history``, which build runs and histories, importable from the gate tests."""

from __future__ import annotations

import sys
from pathlib import Path

for directory in ("run", "history"):
    sys.path.insert(0, str(Path(__file__).parents[1] / directory))
