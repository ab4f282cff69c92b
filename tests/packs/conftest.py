"""Makes the command line helpers of the run tests importable, so that packs are tested as users run them."""

from __future__ import annotations

import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[1] / "run"))
