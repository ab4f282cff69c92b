"""Keeps failures that an overloaded machine may have caused from being blamed on the system under test.

Bad samples count as unknown, never as good, while other programs starved the machine, and for the allowed recovery time
afterwards. A failure stands if it remains without those samples.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from typing import Final

from msgspec import structs

from meshkit_chaos.journal import events as ev
from meshkit_chaos.journal.machine_series import MACHINE
from meshkit_chaos.journal.outages import outages
from meshkit_chaos.journal.record import Clouded, Record
from meshkit_chaos.judge.indicators import series_of
from meshkit_chaos.judge.machine import Shortage, shortages, too_many
from meshkit_chaos.judge.phrases import listed, say
from meshkit_chaos.judge.slow_runner import lateness
from meshkit_chaos.judge.verdict import Finding, VerdictName
from meshkit_chaos.scenario.model import Scenario

HAD_ENOUGH: Final = "machine-had-enough"
EXCUSED: Final = "this does not count as a failure of the system"
_NAMES: Final = {"processor": "CPU", "disk": "disk I/O"}
_STEADY: Final = "steady-state-held"
_VERIFIED: Final = "verify-"
_EARLIER: Final = 10**9
"""How much earlier a shortage may have begun, within a measuring interval whose average does not show it."""
_GRANTED: Final = 5 * 10**9
"""How long the system may take to recover from a shortage, if no objective sets a limit."""
_HINT: Final = "run again when the machine is less busy, or on a larger machine; `doctor` shows how many members it can handle"


def unless_held_up(record: Record, scenario: Scenario, judged: Finding, again: Callable[[Record], Finding]) -> Finding:
    """Make a failure inconclusive if it rests on samples from a resource shortage or a gateway outage.

    ``rejudge`` evaluates the same objective on a record in which those periods are excused.
    """
    spells, away = (shortages(record), outages(record)) if judged.verdict == "fail" else ((), ())
    if not spells and not away:
        return judged
    limits = [one.within.ns for one in scenario.objectives if one.within is not None and one.indicator == judged.indicator]
    granted = max(limits, default=_GRANTED)
    clouds = away + tuple(Clouded(start=one.start - _EARLIER, end=one.end + granted, reason=_reason(one)) for one in spells)
    other = again(replace(record, clouded=clouds))
    if other.verdict == "fail":
        return judged
    told = listed(dict.fromkeys(one.reason for one in clouds))
    sentence = f"{judged.sentence}; {EXCUSED}: {told}"
    hint = "; ".join(filter(None, [other.hint, _HINT if spells else ""]))
    return structs.replace(other, verdict="inconclusive", sentence=sentence, hint=hint)


def machine_had_enough(record: Record, findings: Iterable[Finding]) -> Iterator[Finding]:
    """Yield a finding on whether the machine had enough resources, or nothing if the record has no data on that.

    It is inconclusive if a shortage or a late runner may explain undecided ``findings``.
    """
    rounds, spells = record.samples.rounds_of(MACHINE), shortages(record)
    if not spells and (rounds or record.first(ev.RunnerStalled)) and (late := lateness(record)):
        held_up = listed(one.id for one in findings if _hangs_on_it(one) and _was_ever_known(record, one.indicator))
        if held_up:
            yield _found("inconclusive", f"{late}, which may be why there is no verdict ({held_up})", hint=_HINT)
        else:
            yield _found("pass", f"{late}; this did not affect any verdict")
        return
    if not rounds:
        return
    if not spells and (crowded := too_many(record)):
        yield _found("pass", f"{crowded}; this does not change any verdict", hint=_HINT)
        return
    if not spells:
        silent = listed(f"{what} ({why})" for what, why in rounds[-1].failed.items())
        sentence = "the machine had enough CPU, memory and disk"
        yield _found("pass", sentence + (f", as far as could be measured; it does not report {silent}" if silent else ""))
        return
    told = listed(_lasted(record, resource) for resource in dict.fromkeys(one.resource for one in spells))
    held_up = listed(one.id for one in findings if _hangs_on_it(one))
    if held_up:
        yield _found(
            "inconclusive", f"{told}, so the system's behaviour with enough resources is unknown ({held_up})", hint=_HINT
        )
    else:
        yield _found("pass", f"{told}; this did not affect any verdict")


def _hangs_on_it(found: Finding) -> bool:
    """Return whether a finding is undecided in a way that a resource shortage could explain."""
    undecided = found.verdict in ("inconclusive", "invalid")
    return undecided and (found.about == "objective" or found.id.startswith((_STEADY, _VERIFIED)))


def _was_ever_known(record: Record, name: str) -> bool:
    """Return whether the named indicator had any known sample.

    An indicator without data, such as a misspelt metric, is not the runner's fault.
    """
    indicators = record.started.plan.scenario.indicators if record.started is not None else ()
    return any(point.state != "unknown" for one in indicators if one.name == name for point in series_of(record, one))


def _found(verdict: VerdictName, sentence: str, *, hint: str = "") -> Finding:
    """Build the finding about the machine's resources."""
    return Finding(about="assumption", id=HAD_ENOUGH, verdict=verdict, sentence=sentence, hint=hint)


def _lasted(record: Record, resource: str) -> str:
    """Describe how long the machine was short of a resource in total, and the cause of the longest shortage."""
    spells = [one for one in shortages(record) if one.resource == resource]
    longest = max(spells, key=lambda one: one.end - one.start)
    total = sum(one.end - one.start for one in spells)
    return f"the machine was short of {_NAMES.get(resource, resource)} for {say(total)}: {longest.reason}"


def _reason(one: Shortage) -> str:
    return f"the machine was short of {_NAMES.get(one.resource, one.resource)}: {one.reason}"
