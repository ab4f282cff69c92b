"""Make the helpers in ``tests/run``, which build runs and command lines, importable from the gate tests."""

from __future__ import annotations

import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[1] / "run"))
