"""Assemble the dashboard's data sources from the history, the gate's files, the outbox and the clock."""

from __future__ import annotations

from functools import lru_cache, partial
from pathlib import Path
from typing import TYPE_CHECKING

from msgspec import structs

from meshkit_chaos.clock import SystemClock
from meshkit_chaos.gate.policy_and_override_reading import read_policy
from meshkit_chaos.gate.release_check_workflow import Gate
from meshkit_chaos.gate.sources import build_retirement_check
from meshkit_chaos.git import git_output
from meshkit_chaos.history.timeline import is_same_commit

if TYPE_CHECKING:
    from meshkit_chaos.dashboard.data_sources import DataSources
    from meshkit_chaos.history.result_import_and_storage import History


def build_sources(
    history: History,
    *,
    policy: Path | None,
    policy_ref: str | None = None,
    overrides: Path | None,
    overrides_ref: str | None = None,
    allowed_signers: Path | None = None,
    log: Path | None,
    compare: str,
    project: str,
    runs: Path | None = None,
    served: bool = False,
    files: bool = False,
) -> DataSources:
    """Assemble the data sources from which the dashboard's pages for a history are rendered.

    ``runs`` is the directory of runs in progress. ``served`` is set for a live server, and ``files`` if evidence files are
    stored next to the pages.
    """
    from meshkit_chaos.dashboard.cache.background_gate_evaluation import BackgroundGate, GateDecider  # noqa: PLC0415  # start-up time
    from meshkit_chaos.dashboard.cache.query_cache import CachedReader  # noqa: PLC0415  # start-up time
    from meshkit_chaos.dashboard.data_sources import DashboardSettings, DataSources, GateFiles  # noqa: PLC0415  # start-up time
    from meshkit_chaos.dashboard.server.thread_safe_evidence_reads import serialize_evidence_access  # noqa: PLC0415  # start-up time
    from meshkit_chaos.dashboard.shared.evidence_file_downloads import load_download  # noqa: PLC0415  # start-up time
    from meshkit_chaos.dashboard.shared.runs_in_progress import RunWatcher  # noqa: PLC0415  # start-up time
    from meshkit_chaos.gate.audit_log import GateLog  # noqa: PLC0415  # start-up time
    from meshkit_chaos.gate.stored_decisions import StoredDecisions  # noqa: PLC0415  # start-up time
    from meshkit_chaos.history.archive_extraction import open_stored_results  # noqa: PLC0415  # start-up time
    from meshkit_chaos.history.changed_invocation_tracking import changed_since  # noqa: PLC0415  # start-up time
    from meshkit_chaos.history.member_log_archives import read_logs  # noqa: PLC0415  # start-up time
    from meshkit_chaos.history.result_overview_queries import DatabaseOverview  # noqa: PLC0415  # start-up time
    from meshkit_chaos.history.scenario_renames import RenamingReader  # noqa: PLC0415  # start-up time
    from meshkit_chaos.notify.outbox import Outbox  # noqa: PLC0415  # start-up time

    rules = read_policy(policy, policy_ref) if policy else None
    gate = Gate(policy_ref=policy_ref, overrides=overrides, overrides_ref=overrides_ref, signers=allowed_signers, log=log)
    gate_log = GateLog(log) if log is not None else None
    clock = SystemClock()
    newest_gate = BackgroundGate(history.database.state, clock) if served else GateDecider()
    overview = DatabaseOverview(history.database)
    return DataSources(
        reader=RenamingReader(CachedReader(overview, history.database.state, partial(changed_since, history.database))),
        settings=DashboardSettings(project=project, policy=rules, compare=compare, served=served, files=files),
        clock=clock,
        is_ancestor=lru_cache(maxsize=8192)(_is_ancestor),
        gate=newest_gate,
        release_gate=BackgroundGate(history.database.state, clock, traffic=newest_gate.traffic) if served else GateDecider(),
        evidence=serialize_evidence_access(lambda invocation: open_stored_results(history.database, history.store, invocation)),
        logs=lambda invocation: read_logs(history.database, history.store, invocation),
        download=partial(load_download, history.database, history.store),
        daily_totals=overview.daily_totals,
        deliveries=Outbox(history.database).newest,
        in_progress=(lambda: RunWatcher(runs, clock).poll().runs) if runs is not None else None,
        gate_files=GateFiles(
            overrides=gate.load_overrides_file,
            log=lambda: gate_log.read() if gate_log is not None else None,
            decide=partial(structs.replace(gate, accepts_partial=True).decide, history),
            is_retired=lambda reader: build_retirement_check(history, reader, rules, policy_ref),
            decisions=StoredDecisions(history.store).newest,
        ),
    )


def _is_ancestor(commit: str, other: str) -> bool:
    """Return whether git shows that the first commit hash is a proper ancestor of the second."""
    return not is_same_commit(commit, other) and git_output(Path(), "merge-base", commit, other).startswith(commit)
