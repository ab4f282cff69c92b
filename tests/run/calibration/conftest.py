"""Put the helpers for virtual runs, the attached mesh and metrics servers on the import path."""

from __future__ import annotations

import sys
from pathlib import Path

sys.path[:0] = [str(Path(__file__).parents[1] / folder) for folder in ("run", "environments", "measure")]
