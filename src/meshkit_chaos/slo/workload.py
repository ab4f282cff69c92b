"""The consistency models against which a history of client operations is checked."""

from __future__ import annotations

from typing import Literal

ModelName = Literal["set", "register", "queue", "lock"]
