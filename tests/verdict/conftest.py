"""Makes the PromQL tests' Prometheus server importable, so that indicators can be compared with it."""

from __future__ import annotations

import sys
from pathlib import Path

sys.path.append(str(Path(__file__).parents[1] / "promql"))
