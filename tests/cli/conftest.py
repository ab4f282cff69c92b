"""Makes the run builders of the run tests and the log builders of the history tests importable."""

from __future__ import annotations

import sys
from pathlib import Path

for neighbour in ("history", "run"):
    sys.path.insert(0, str(Path(__file__).parents[1] / neighbour))
