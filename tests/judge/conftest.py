"""Indicators are compared with the real Prometheus that the PromQL tests start."""

from __future__ import annotations

import sys
from pathlib import Path

sys.path.append(str(Path(__file__).parents[1] / "promql"))
