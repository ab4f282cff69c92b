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

from meshkit_chaos.campaign.log import Line
from meshkit_chaos.campaign.results import Results
from meshkit_chaos.dashboard.sources import OpenEvidence
from meshkit_chaos.deliver.action import Action, Receipt
from meshkit_chaos.errors import HistoryProblem
from meshkit_chaos.gate.log import LogEntry
from meshkit_chaos.history.logs import About
from meshkit_chaos.journal import events as ev
from meshkit_chaos.slo.codec import convert

_PATIENCE: Final = 30.0
_READ: Final[tuple[Any, ...]] = (ev.AnyEvent, Line, LogEntry, Action, Receipt, About)


def build_types() -> None:
    """Make msgspec inspect every type that pages decode. Call this before starting threads."""
    for wanted in _READ:
        with contextlib.suppress(msgspec.ValidationError):  # fails, but the type is now cached
            convert({}, wanted)


def one_at_a_time(evidence: OpenEvidence) -> OpenEvidence:
    """Wrap an evidence opener so that only one thread at a time has evidence open.

    The wrapper raises HistoryProblem if it times out waiting for other threads.
    """
    turn = Lock()

    @contextlib.contextmanager
    def opened(invocation: str) -> Iterator[Results | None]:
        """Open the evidence of an invocation while holding the lock. Raise HistoryProblem on timeout."""
        if not turn.acquire(timeout=_PATIENCE):
            raise HistoryProblem("the server is busy reading evidence for other requests", hint="try again shortly")
        try:
            with evidence(invocation) as results:
                yield results
        finally:
            turn.release()

    return opened
