"""The evidence of an invocation as a mapping of file names to bytes: its log, run journals and sample blocks.

Everything else in a results directory is derived from these files or, like member logs, affects no verdict.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Mapping
from typing import Final

from meshkit_chaos.run_journal.append_only_file_io import JOURNAL, SAMPLES

INVOCATION_LOG: Final = "invocation.jsonl"
_RUN: Final = r"runs/[a-z0-9][a-z0-9-]{0,63}/[0-9]{3,6}"
_EVIDENCE_NAME: Final = re.compile(rf"{re.escape(INVOCATION_LOG)}|{_RUN}/(?:{re.escape(JOURNAL)}|{SAMPLES}/[0-9a-f]{{32}})")

Evidence = Mapping[str, bytes]


def is_evidence(name: str) -> bool:
    """Return whether a path in a results directory is an invocation log, a run journal or a block of samples.

    No other path is ever read from an evidence archive.
    """
    return _EVIDENCE_NAME.fullmatch(name) is not None


def is_continuation(earlier: Evidence, later: Evidence) -> bool:
    """Return whether ``later`` is the same invocation's files as ``earlier``, with data only appended or added.

    The log and the journals may be longer, and other files must be equal.
    """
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


def commit_key(commit: str) -> str:
    """Return a short digest of a ``commit`` label. A hash and its abbreviations of at least 7 digits have the same key."""
    label = commit.strip().lower()
    return digest((label[:7] if re.fullmatch("[0-9a-f]+", label) else label).encode(errors="replace"))[:8]
