"""What the dashboard's pages are made from, put together of the real parts: history, gate files, outbox, clock."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from meshkit_chaos.clock import SystemClock
from meshkit_chaos.gate.files import forms, read_policy
from meshkit_chaos.gate.release_check import Gate

if TYPE_CHECKING:
    from meshkit_chaos.dashboard.sources import Sources
    from meshkit_chaos.history.index import History


def sources(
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
) -> Sources:
    """What the pages of a history are made from. ``runs``: where some are in progress. ``files``: evidence lies beside them."""
    from meshkit_chaos.dashboard.cache.background_gate import BackgroundGate, GateDecider  # noqa: PLC0415  # templates are for those who need them
    from meshkit_chaos.dashboard.cache.query_cache import CachedReader  # noqa: PLC0415  # as above
    from meshkit_chaos.dashboard.server.thread_safety import one_at_a_time  # noqa: PLC0415  # as above
    from meshkit_chaos.dashboard.shared.runs_in_progress import RunWatcher  # noqa: PLC0415  # as above
    from meshkit_chaos.dashboard.sources import DashboardSettings, GateFiles, Sources  # noqa: PLC0415  # as above
    from meshkit_chaos.deliver.outbox import Outbox  # noqa: PLC0415  # as above
    from meshkit_chaos.gate.log import GateLog  # noqa: PLC0415  # as above
    from meshkit_chaos.gate.stored_decisions import StoredDecisions  # noqa: PLC0415  # as above
    from meshkit_chaos.history.changed import changed_since  # noqa: PLC0415  # as above
    from meshkit_chaos.history.logs import read_logs  # noqa: PLC0415  # as above
    from meshkit_chaos.history.overview import Overview  # noqa: PLC0415  # as above
    from meshkit_chaos.history.renaming import Renamed  # noqa: PLC0415  # as above
    from meshkit_chaos.history.unpacked import results_of  # noqa: PLC0415  # as above

    rules = read_policy(policy, policy_ref) if policy else None
    gate = Gate(policy_ref=policy_ref, overrides=overrides, overrides_ref=overrides_ref, signers=allowed_signers, log=log)
    kept = GateLog(log) if log is not None else None
    clock = SystemClock()
    return Sources(
        reader=Renamed(
            CachedReader(Overview(history.database), history.database.state, partial(changed_since, history.database))
        ),
        settings=DashboardSettings(project=project, policy=rules, compare=compare, served=served, files=files),
        clock=clock,
        gate=BackgroundGate(history.database.state, clock) if served else GateDecider(),
        evidence=one_at_a_time(lambda invocation: results_of(history.database, history.store, invocation)),
        logs=lambda invocation: read_logs(history.database, history.store, invocation),
        deliveries=Outbox(history.database).newest,
        in_progress=(lambda: RunWatcher(runs, clock).look().runs) if runs is not None else None,
        gate_files=GateFiles(
            overrides=gate.file,
            log=lambda: kept.read() if kept is not None else None,
            decide=partial(gate.decide, history),
            forms=lambda: forms(history, rules, policy_ref if rules is not None else None),
            decisions=StoredDecisions(history.store).newest,
        ),
    )
