"""Put the run tests' helpers (complete runs) and the lab tests' helpers (a fillable disk) on the import path."""

from __future__ import annotations

import sys
from pathlib import Path

sys.path[:0] = [str(Path(__file__).parents[1] / directory) for directory in ("run", "lab")]
