"""Makes the helpers in ``tests/run`` and ``tests/environments`` importable, because the trap tests use full runs."""

from __future__ import annotations

import sys
from pathlib import Path

sys.path[:0] = [str(Path(__file__).parents[1] / directory) for directory in ("run", "environments")]
