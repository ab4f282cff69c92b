"""Determines the state in which a run left its environment: clean, dirty, untouched or unknown.

The environment is dirty if a change is not known to be undone. To be clean, it needs a matching fingerprint or, if the run
deployed it, a complete teardown.
"""

from collections.abc import Iterator
from typing import Final

from msgspec import UNSET

from meshkit_chaos.base.formatting import format_list
from meshkit_chaos.faults.builtin.upgrade import UPGRADE
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import FaultWindow, Record, fault_windows
from meshkit_chaos.verdict.model import EnvironmentName, Finding, VerdictName

REPAIR_HINT: Final = "repair the system, and run `meshkit-chaos recover`, with --accept to keep its current state"
TORN_DOWN_HINT: Final = (
    "the environment has since been torn down, so nothing is running; but its rollback failed, which would matter in a "
    "persistent environment"
)
"""The hint for an environment that was left dirty, but needs no recovery because it was torn down."""


def determine_environment_state(record: Record) -> tuple[EnvironmentName, str, tuple[int, ...]]:
    """Return the state in which a run left its environment, the reason, and the journal entries that show it."""
    if record.first(ev.DeployIntended) is None and not fault_windows(record):
        if _completed_without_faults(record):
            return "clean", "no fault was injected", ()
        return "untouched", "nothing was deployed and nothing was injected", ()
    reasons = list(_find_dirty_reasons(record))
    if reasons:
        return "dirty", format_list(reason for reason, _ in reasons), tuple(seq for _, seqs in reasons for seq in seqs)
    if torn_down := complete_teardown_evidence(record):
        return "clean", "it was torn down completely", torn_down
    verified = record.last(ev.EnvironmentVerified)
    touched = max((seq for window in fault_windows(record) for seq in window.seqs), default=0)
    if verified is not None and verified[0].seq > touched:
        return "clean", "every member is in its original state", (verified[0].seq,)
    return "unknown", "its state was never compared with the state before the fault", ()


def _completed_without_faults(record: Record) -> bool:
    """Return whether a run that planned no faults completed, which leaves its environment clean."""
    last = record.last(ev.RunFinished)
    return record.started is not None and record.started.plan.quiet and last is not None and last[1].outcome == "completed"


def judge_environment(record: Record) -> Finding:
    """Return the environment's final state as a finding. Any state but clean or untouched is inconclusive."""
    state, reason, evidence = determine_environment_state(record)
    verdict: VerdictName = "pass" if state in ("clean", "untouched") else "inconclusive"
    words = {"unknown": "the environment was left in an unknown state", "dirty": "the environment was left dirty"}
    return Finding(
        about="environment",
        id="environment",
        verdict=verdict,
        sentence=f"{words.get(state, f'the environment is {state}')}: {reason}",
        hint=_dirty_hint(record) if state == "dirty" else "",
        evidence=evidence,
    )


def _dirty_hint(record: Record) -> str:
    """Return the advice for a dirty environment: to run ``recover``, unless it was torn down."""
    if complete_teardown_evidence(record):
        return TORN_DOWN_HINT
    if (verified := record.last(ev.EnvironmentVerified)) and any(
        "recover --accept" in difference for difference in verified[1].differences
    ):
        return REPAIR_HINT
    return "run `meshkit-chaos recover`"


def _find_dirty_reasons(record: Record) -> Iterator[tuple[str, tuple[int, ...]]]:
    """Yield each reason why the environment is dirty, with the journal entries that show it."""
    torn_down = complete_teardown_evidence(record)
    has_exit = any(event.exit is not UNSET for _, event in record.of(ev.MemberDied))
    if torn_down and (has_exit or record.first(ev.StartFailed) is not None):
        return  # the system failed, not the rollback, and the verdict reports that
    if torn_down and any(window.failed and window.fault == UPGRADE.kind for window in fault_windows(record)):
        return  # only a persistent environment gets its first version back
    verified = record.last(ev.EnvironmentVerified)
    if verified is not None and not verified[1].clean:
        detail = format_list(verified[1].differences) or "its members differ from their original state"
        yield f"after the rollback {detail}", (verified[0].seq,)
    for window in fault_windows(record):
        verified_since = verified is not None and verified[1].clean and verified[0].seq > max(window.seqs)
        if verified_since:
            continue  # the fingerprint matches, whatever the revert reported
        if failed := _failed_revert_seq(record, window):
            yield f"the revert of {window.node} failed: {window.revert_failed}", (failed,)
        elif window.outstanding and not torn_down:
            yield f"{window.fault} ({window.node}) on {format_list(window.members)} was never reverted", window.seqs
    teardown = record.last(ev.TeardownDone)
    if teardown is not None and teardown[1].left:
        yield f"the teardown left behind {format_list(teardown[1].left)}", (teardown[0].seq,)
    deployed = record.last(ev.DeployIntended)
    if deployed is not None and teardown is None and (record.started is None or record.started.deployed):
        yield "it was deployed and never torn down", (deployed[0].seq,)


def complete_teardown_evidence(record: Record) -> tuple[int, ...]:
    """Return the sequence number of the entry that shows a complete teardown, or an empty tuple if there is none."""
    deployed, teardown = record.last(ev.DeployIntended), record.last(ev.TeardownDone)
    if deployed is None or teardown is None or teardown[1].left or teardown[0].seq < deployed[0].seq:
        return ()
    return (teardown[0].seq,)


def _failed_revert_seq(record: Record, window: FaultWindow) -> int:
    """Return the sequence number of a fault's last revert attempt if it failed, or else 0."""
    failed = 0
    for entry in record.entries:
        match entry.event:
            case ev.RevertFailed(node=node) if node == window.node:
                failed = entry.seq
            case ev.RevertDone(node=node) if node == window.node:
                failed = 0
            case _:
                continue
    return failed
