"""Put the helpers of the run and environment tests on the import path."""

from __future__ import annotations

import sys
from pathlib import Path

for directory in ("run", "environments"):
    sys.path.insert(0, str(Path(__file__).parents[1] / directory))
