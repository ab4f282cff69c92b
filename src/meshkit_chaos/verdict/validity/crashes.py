"""Findings for members that ended although no fault expected it.

A crash is a failure only in an environment that the run deployed, because others can stop the members of a running system.
"""

from collections.abc import Iterator
from typing import Final

from msgspec import UNSET

from meshkit_chaos.faults import SWITCH
from meshkit_chaos.verdict.failure_causes import CRASH_PREFIX
from meshkit_chaos.verdict.injection_windows import find_injections
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import NOTED_WITHIN_NS, Record, phase_spans
from meshkit_chaos.verdict.model import Finding, VerdictName
from meshkit_chaos.verdict.validity.machine_load import find_shortages
from meshkit_chaos.verdict.validity.outside_changes import find_outside_changes

_SIGNAL_NAMES: Final = {
    132: "SIGILL", 133: "SIGTRAP", 134: "SIGABRT", 135: "SIGBUS", 136: "SIGFPE", 137: "SIGKILL", 139: "SIGSEGV", 141: "SIGPIPE",
    143: "SIGTERM",
}  # fmt: skip
"""The usual fatal signals, by the exit code that shells and container runtimes report for them on Linux."""
_MAY_EXIT_HINT: Final = "; if you expect this exit, for example after a failed health check, add `may_exit` to the step"


def judge_deaths(record: Record) -> Iterator[Finding]:
    """Yield a failure for each member that crashed, and an inconclusive finding for each that ended in another way."""
    failed_starts = {event.member for _, event in record.of(ev.StartFailed)}
    for entry, event in record.of(ev.MemberDied):
        if event.member in failed_starts:
            continue
        verdict: VerdictName = "inconclusive"
        if event.exit is UNSET:
            sentence, hint = _describe_unexplained_death(record, event)
        elif doubt := _find_doubt(record, event.exit, at=entry.t):
            sentence = f"{event.member} ended with {_describe_code(event.exit)}, but {doubt}{_quote(event.exit)}"
            hint = f"see the log of {event.member}"
        else:
            verdict, sentence = "fail", f"{event.member} crashed with {_describe_code(event.exit)}{_quote(event.exit)}"
            hint = (
                f"see the log of {event.member}; only if it is designed to exit, add `may_exit` to the step or the environment"
            )
        yield Finding(
            about="outcome",
            id=CRASH_PREFIX + event.member,
            verdict=verdict,
            sentence=sentence,
            hint=hint,
            evidence=(entry.seq,),
        )


def _describe_code(ended: ev.MemberExit) -> str:
    if ended.code is None:
        return "an unknown exit code"
    return _SIGNAL_NAMES.get(ended.code, f"exit code {ended.code}")


def _quote(ended: ev.MemberExit) -> str:
    return f"; {ended.output}" if ended.output else ""


def _find_doubt(record: Record, ended: ev.MemberExit, *, at: int) -> str:
    """Return why an exit that was noticed at a monotonic time is no evidence against the system, or an empty string."""
    if ended.over_limit:
        return "it was killed for exceeding its memory limit, which may be too low"
    if ended.was_signalled:
        return "the run did not send that signal, so it may have come from a person or from the out-of-memory killer"
    if at < _experiment_start(record):
        return "no fault had been injected yet"
    if changes := [change for change in find_outside_changes(record) if change.start <= at]:
        return changes[0].reason
    if any(event.member == SWITCH and entry.t <= at + NOTED_WITHIN_NS for entry, event in record.of(ev.MemberDied)):
        return "the run's isolated network was gone"
    shortages = (shortage for shortage in find_shortages(record) if shortage.resource == "memory")
    was_short = any(shortage.start <= at <= shortage.end + NOTED_WITHIN_NS for shortage in shortages)
    return "the machine was short of memory" if was_short else ""


def _experiment_start(record: Record) -> int:
    """Return when the first fault was injected or left out, or when a scenario without faults began to observe."""
    starts = [window.intended for window in find_injections(record)]
    if record.started is not None and record.started.plan.scenario.quiet:
        starts = [span.start for span in phase_spans(record) if span.phase == "hold"]
    return min(starts, default=record.entries[-1].t + 1)


def _describe_unexplained_death(record: Record, event: ev.MemberDied) -> tuple[str, str]:
    """Return a sentence and a hint for a death whose exit was not recorded."""
    outside = {problem.where.partition(" ")[2] for _, problem in record.of(ev.ProblemNoted) if problem.outside_at is not UNSET}
    hint = f"see the log of {event.member}"
    if event.detail.startswith(ev.REDEPLOYED):
        what, hint = "was redeployed during the run", "run again when no deployment is in progress, or require a lease"
    elif event.detail in ev.NOT_RECOVERED:
        what = "did not recover by itself"
    elif event.member in outside:
        what = "exited after a change from outside"
    else:
        what, hint = "exited by itself, without an active fault", hint + _MAY_EXIT_HINT
    return f"{event.member} {what}: {event.detail}", hint
