"""The evidence of an invocation as a mapping of file names to bytes: its log, run journals and sample blocks.

Everything else in a results directory is derived from these files or, like member logs, affects no verdict.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Mapping
from typing import Final

from meshkit_chaos.journal.store import JOURNAL, SAMPLES

INVOCATION_LOG: Final = "invocation.jsonl"
_RUN: Final = r"runs/[a-z0-9][a-z0-9-]{0,63}/[0-9]{3,6}"
_NAME: Final = re.compile(rf"{re.escape(INVOCATION_LOG)}|{_RUN}/(?:{re.escape(JOURNAL)}|{SAMPLES}/[0-9a-f]{{32}})")

Evidence = Mapping[str, bytes]


def is_evidence(name: str) -> bool:
    """Return whether a path in a results directory is an evidence file. No other path is ever read from a bundle."""
    return _NAME.fullmatch(name) is not None


def is_continuation(earlier: Evidence, later: Evidence) -> bool:
    """Return whether ``later`` contains all the evidence of ``earlier``, possibly with a longer log and journals."""
    return all(name in later and _is_file_continuation(name, data, later[name]) for name, data in earlier.items())


def _is_file_continuation(name: str, earlier: bytes, later: bytes) -> bool:
    """Return whether ``later`` equals ``earlier`` or, for a JSON lines file, starts with all its complete lines.

    An incomplete last line is cut off when another writer takes over.
    """
    if name.endswith(".jsonl"):
        return later.startswith(earlier[: earlier.rfind(b"\n") + 1])
    return later == earlier


def digest(data: bytes) -> str:
    """Return the SHA-256 of the data, in hex."""
    return hashlib.sha256(data).hexdigest()
