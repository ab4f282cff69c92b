"""Evaluates objectives by their type, and checks the indicators that a rollback must restore.

An objective that names an unknown indicator is inconclusive, as is everything else that cannot be determined.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from typing import assert_never

from msgspec import structs

from meshkit_chaos.indicators import IndicatorPoint
from meshkit_chaos.journal import events as ev
from meshkit_chaos.journal.record import Record, fault_windows, phase_spans
from meshkit_chaos.judge.excusing import unless_held_up
from meshkit_chaos.judge.handovers import unless_handed_over
from meshkit_chaos.judge.indicators import every_of, near_names
from meshkit_chaos.judge.observation import observation_end, observed, watched_until
from meshkit_chaos.judge.phrases import say
from meshkit_chaos.judge.shares import judge_share
from meshkit_chaos.judge.slow_runner import delayed_step, shortened_gap
from meshkit_chaos.judge.times import finding, judge_time
from meshkit_chaos.judge.verdict import Finding, VerdictName
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.slo import Indicator, Objective

_FRESH_ROUNDS = 2.5  # the last round may be in flight, and one may be skipped


def judge_objective(record: Record, objective: Objective, scenario: Scenario) -> Finding:
    """Evaluate one objective against a record. The result is inconclusive if a runner stall distorted the plan."""
    indicator = next((known for known in scenario.indicators if known.name == objective.indicator), None)
    if indicator is None:
        sentence = f"objective {objective.id} names the indicator {objective.indicator!r}, which the scenario does not have"
        return finding(objective, "inconclusive", sentence)

    def judged(seen: Record) -> Finding:
        """Evaluate the objective on a variant of the record, as a ``stay`` objective or as a recovery time."""
        match objective.form:
            case "converge" | "recover":
                return judge_time(seen, objective, indicator, scenario.objectives)
            case "stay":
                return judge_share(seen, objective, indicator)
            case _:
                assert_never(objective.form)

    found = unless_handed_over(record, indicator, judged(record), judged)
    if found.verdict == "inconclusive":
        return found
    if delayed := shortened_gap(record):
        reason = f"a stalled runner reverted {delayed} late, so the system had less time than planned before the next injection"
    elif changed := delayed_step(record):
        if found.verdict == "fail" and judged(replace(record, clouded=(*record.clouded, changed))).verdict == "fail":
            return found  # it had failed before the stall
        reason = f"{changed.reason}, so the run did not follow its plan"
    else:
        return found
    hint = "run it again on a less busy machine"
    return structs.replace(found, verdict="inconclusive", sentence=f"{found.sentence}; but {reason}", hint=hint)


def judge_rollback(record: Record, scenario: Scenario) -> Iterator[Finding]:
    """Yield a finding on whether each ``rollback.verify`` indicator was good in the end, if any fault was injected."""
    if not fault_windows(record):
        return
    for name in scenario.rollback.verify:
        indicator = next((known for known in scenario.indicators if known.name == name), None)
        if indicator is None:
            yield Finding(
                about="environment",
                id=f"verify-{name}",
                verdict="inconclusive",
                sentence=f"rollback.verify names the indicator {name!r}, which the scenario does not have",
            )
        else:
            yield unless_held_up(record, scenario, _verified(record, indicator), partial(_verified, indicator=indicator))


def _verified(record: Record, indicator: Indicator) -> Finding:
    """Judge whether an indicator was good in its last sample after the rollback, which must be recent."""
    since, seqs = _rolled_back(record)
    points = observed(record, indicator)
    last = next((point for point in reversed(points) if since is not None and point.start >= since), None)
    ended = min(observation_end(record), watched_until(record))
    name = indicator.name
    verdict: VerdictName
    if since is None:
        verdict, sentence = "inconclusive", f"it is not known whether {name} was good after the rollback: no fault was reverted"
    elif last is None:
        verdict, sentence = (
            "inconclusive",
            f"it is not known whether {name} was good after the rollback: there is no later sample",
        )
    elif last.end + _FRESH_ROUNDS * every_of(record, indicator) < ended:
        ago = say(ended - last.tick)
        verdict, sentence = (
            "inconclusive",
            f"it is not known whether {name} was good at the end: its last sample was taken {ago} earlier",
        )
    elif last.state == "unknown":
        verdict, sentence = "inconclusive", f"it is not known whether {name} was good after the rollback: {last.reason}"
    elif last.state == "bad":
        verdict, sentence = "fail", f"{name} had not recovered after the rollback: {_value(last)}, expected {indicator.band}"
        sentence += f" ({last.reason})" if last.reason else ""
    else:
        verdict, sentence = "pass", f"{name} was good after the rollback (its value was {_value(last)})"
    return Finding(
        about="environment",
        id=f"verify-{name}",
        verdict=verdict,
        sentence=sentence,
        hint=near_names(record, indicator.query) if verdict == "inconclusive" else "",
        evidence=seqs,
        indicator=name,
    )


def _rolled_back(record: Record) -> tuple[int | None, tuple[int, ...]]:
    """Return when the last revert ended (or else when verification began), and the journal entries that show it."""
    reverts = [(entry.t, entry.seq) for entry, _ in record.of(ev.RevertDone)]
    verify = [(span.start, span.seq) for span in phase_spans(record) if span.phase == "verify"]
    if not reverts:
        return (verify[-1][0], (verify[-1][1],)) if verify else (None, ())
    return reverts[-1][0], tuple(seq for _, seq in (*reverts[-1:], *verify[-1:]))


def _value(point: IndicatorPoint) -> str:
    return "no value" if point.value is None else f"{point.value:g}"
