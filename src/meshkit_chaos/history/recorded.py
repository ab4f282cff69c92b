"""Scenario definitions as an invocation ran them, read from its journals, which histories of any age have."""

from __future__ import annotations

import re
from typing import Final

from meshkit_chaos.campaign.log import InvocationStarted
from meshkit_chaos.errors import HistoryProblem
from meshkit_chaos.history.bundles import unpack
from meshkit_chaos.history.evidence import LOG
from meshkit_chaos.history.file_store import Store
from meshkit_chaos.history.model import Recorded
from meshkit_chaos.history.reading import IndexReader
from meshkit_chaos.journal.events import RunStarted
from meshkit_chaos.journal.store import read_lines
from meshkit_chaos.slo.codec import decode

_JOURNAL: Final = re.compile(r"runs/[^/]+/[^/]+/journal\.jsonl")


def recorded(index: IndexReader, store: Store, invocation: str) -> Recorded | None:
    """Read the scenarios and environments that an invocation ran, or return None if its bundle is missing or altered."""
    name = index.bundle_of(invocation)
    if name is None:
        return None
    try:
        evidence = unpack(name, store.read(name))
    except HistoryProblem:
        return None
    log = evidence.get(LOG, b"").partition(b"\n")[0]
    started = decode(log, InvocationStarted) if log else None
    begun = (_first(data) for path, data in evidence.items() if _JOURNAL.fullmatch(path))
    plans = {one.plan.scenario.id: one.plan for one in begun if one is not None}
    return Recorded(
        file=started.file if started is not None else "",
        scenarios={name: plan.scenario for name, plan in plans.items()},
        environments={name: plan.environment for name, plan in plans.items()},
        whole=started is not None and not started.selection,
        default_environment=started is not None and started.options is not None and "--env" not in started.options,
    )


def _first(journal: bytes) -> RunStarted | None:
    """Return the first event of a journal if it is the start of a run, or else None."""
    entries, _, _ = read_lines(journal.partition(b"\n")[0] + b"\n")
    event = entries[0].event if entries else None
    return event if isinstance(event, RunStarted) else None
