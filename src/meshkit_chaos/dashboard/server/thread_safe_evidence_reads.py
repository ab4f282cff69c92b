"""Makes reading run records safe for the server's threads.

msgspec inspects a type the first time it is decoded, which is not thread-safe, so the types are inspected before any threads
start. Evidence is unpacked and evaluated by one thread at a time, which also limits memory use.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from threading import Lock
from typing import Any, Final

import msgspec

from meshkit_chaos.campaign.invocation_event_log import Line
from meshkit_chaos.campaign.result_loader import Results
from meshkit_chaos.dashboard.data_sources import EvidenceOpener
from meshkit_chaos.errors import HistoryProblem
from meshkit_chaos.gate.audit_log import LogEntry
from meshkit_chaos.history.member_log_archives import LogManifest
from meshkit_chaos.json_codec import convert
from meshkit_chaos.notify.delivery_types import NotifyAction, Receipt
from meshkit_chaos.run_journal import events as ev

_LOCK_TIMEOUT_S: Final = 30.0
_DECODED_TYPES: Final[tuple[Any, ...]] = (ev.AnyEvent, Line, LogEntry, NotifyAction, Receipt, LogManifest)


def preload_msgspec_types() -> None:
    """Make msgspec inspect every type that pages decode. Call this before starting threads."""
    for decoded_type in _DECODED_TYPES:
        with contextlib.suppress(msgspec.ValidationError):  # fails, but the type is now cached
            convert({}, decoded_type)


def serialize_evidence_access(evidence: EvidenceOpener) -> EvidenceOpener:
    """Wrap an evidence opener so that only one thread at a time has evidence open.

    The wrapper raises HistoryProblem if it times out waiting for other threads.
    """
    lock = Lock()

    @contextlib.contextmanager
    def open_with_lock(invocation: str) -> Iterator[Results | None]:
        """Open the evidence of an invocation while holding the lock. Raise HistoryProblem on timeout."""
        if not lock.acquire(timeout=_LOCK_TIMEOUT_S):
            raise HistoryProblem("the server is busy reading evidence for other requests", hint="try again shortly")
        try:
            with evidence(invocation) as results:
                yield results
        finally:
            lock.release()

    return open_with_lock
