"""Scenario definitions as an invocation ran them, read from its journals, which histories of any age have."""

from __future__ import annotations

import re
from typing import Final

from meshkit_chaos.campaign.invocation_event_log import InvocationStarted
from meshkit_chaos.history.data_model import RecordedScenarios
from meshkit_chaos.history.evidence_file_classification import INVOCATION_LOG, Evidence
from meshkit_chaos.json_codec import decode
from meshkit_chaos.plan.upgrade_steps import has_upgrade
from meshkit_chaos.run_journal.append_only_file_io import parse_lines
from meshkit_chaos.run_journal.events import RunStarted, VersionsIdentified

_JOURNAL: Final = re.compile(r"runs/[^/]+/[^/]+/journal\.jsonl")


def read_recorded_scenarios(evidence: Evidence) -> RecordedScenarios:
    """Read the scenario and environment definitions that an invocation ran."""
    log = evidence.get(INVOCATION_LOG, b"").partition(b"\n")[0]
    started = decode(log, InvocationStarted) if log else None
    plans, versions = {}, dict[str, VersionsIdentified]()
    for journal in (data for path, data in evidence.items() if _JOURNAL.fullmatch(path)):
        if (start := _read_start_event(journal)) is not None:
            scenario = start.plan.scenario
            plans[scenario.id] = start.plan
            if has_upgrade(scenario) and scenario.id not in versions and (found := _read_versions(journal)):
                versions[scenario.id] = found
    return RecordedScenarios(
        file=started.file if started is not None else "",
        scenarios={name: plan.scenario for name, plan in plans.items()},
        environments={name: plan.environment for name, plan in plans.items()},
        whole=started is not None and not started.selection,
        default_environment=started is not None and started.options is not None and "--env" not in started.options,
        test=started.test if started is not None else {},
        directory=started.directory if started is not None else "",
        release_trees={name: one.release_trees for name, one in versions.items() if one.release_trees},
        repeat=started.repeat if started is not None else 0,
        spread=started.spread if started is not None else 0,
    )


def _read_start_event(journal: bytes) -> RunStarted | None:
    """Return the first event of a journal if it is the start of a run, or else None."""
    entries, _, _ = parse_lines(journal.partition(b"\n")[0] + b"\n")
    event = entries[0].event if entries else None
    return event if isinstance(event, RunStarted) else None


def _read_versions(journal: bytes) -> VersionsIdentified | None:
    events = (entry.event for entry in parse_lines(journal)[0])
    return next((event for event in events if isinstance(event, VersionsIdentified)), None)
