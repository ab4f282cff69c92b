"""The right verdict of an objective, computed from the true timeline of a run.

This module imports nothing from the product. It restates the rules of ``docs/measure/measuring.md`` and
``docs/reference/evaluation.md`` for continuous time, without samples. It also covers edge cases that those pages leave out.
All times are seconds on one clock.
"""

import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise
from typing import Any

Span = tuple[float, float]
Objective = Mapping[str, Any]
"""An objective with the keys of the scenario file. Durations are seconds, and ``allowed`` is a fraction."""


@dataclass(frozen=True, kw_only=True)
class Injection:
    """``recovery_from``: when the undo acted, or the new process started. The undo lasted from ``undo`` to ``undone``.

    ``complete``: when the injection was complete, whether or not the runner had noticed that yet.
    """

    step: str
    at: float
    undo: float
    undone: float
    recovery_from: float
    restart: bool
    complete: float = math.inf


@dataclass(frozen=True, kw_only=True)
class Truth:
    """What really happened to one indicator.

    ``watched_until`` is the end of the settle phase, and ``ended`` the end of all sampling. ``period`` is the sampling interval
    plus the time that one sample takes. ``slack`` is the uncertainty in the time of an injection or undo, and ``injecting`` is
    how long an injection takes. ``counter`` names what a counter counts, and is empty for other indicators.
    ``page_age`` is how old a metrics page is declared to be at most.
    """

    outages: tuple[Span, ...]
    injections: tuple[Injection, ...]
    phases: Mapping[str, Sequence[Span]]
    watched_until: float
    ended: float
    interval: float
    period: float
    slack: float
    injecting: float
    counter: str
    page_age: float = 0


@dataclass(frozen=True)
class Expected:
    """The expected result. ``passes`` is None if sampling cannot decide, and ``clear`` means that a working
    tool must decide.
    """

    passes: bool | None
    clear: bool = False


def expected(objective: Objective, others: Sequence[Objective], truth: Truth) -> Expected:
    """Return the expected result of an objective. ``others`` are all objectives of the scenario, which share one indicator."""
    if not _can_be_sampled(truth):
        return Expected(None)
    if "stay" in objective:
        return _stay(objective, truth)
    near, far = truth.slack, truth.slack + 2 * truth.period + truth.injecting * ("converge" in objective)
    verdicts = {_in_time(objective, others, truth, margin) for margin in (-near, near)}
    if len(verdicts) > 1:
        return Expected(None)
    passes = verdicts.pop()
    if passes and (_left_open(objective, others, truth) or _recovered_near_revert(objective, others, truth)):
        return Expected(passes)
    robust = all(_in_time(objective, others, truth, margin) == passes for margin in (-far, far))
    return Expected(passes, robust and _visible(objective, others, truth))


def must_fail(objective: Objective, others: Sequence[Objective], truth: Truth, trouble: float) -> bool:
    """Whether the objective is clearly missed although ``trouble`` seconds are taken from both ends of every outage.

    Trouble can hide the start of an outage, and can be blamed for its end. It can also move a step, or hide the
    state at that step, so a miss counts only well before the next step.
    """
    margin = trouble + 2 * truth.period
    cut = [(start + margin, min(end, truth.watched_until) - margin) for start, end in truth.outages]
    shortened = replace(truth, outages=tuple(span for span in cut if span[1] - span[0] > 2 * truth.period))
    if "stay" in objective:
        return all(expected(objective, others, one) == Expected(False, clear=True) for one in (truth, shortened))
    if objective["flaps"] == "allowed":  # a gap in the samples may hide a first recovery
        return False
    return expected(objective, others, truth) == Expected(False, clear=True) and any(
        start < end - margin and min(stop, end - margin) > origin + objective["within"] + truth.injecting
        for _, origin, end, _ in _windows(objective, others, truth)
        for start, stop in shortened.outages
    )


def missed_by(objective: Objective, others: Sequence[Objective], truth: Truth, instant: float) -> bool:
    """Whether the planned run clearly misses the objective even if the system is healthy from ``instant`` on."""
    if objective.get("allowed") and (objective["during"] != "hold" or len(truth.injections) > 1):
        return False  # the plan does not fix the length of such a phase
    before = tuple((start, min(end, instant)) for start, end in truth.outages if start < instant)
    return must_fail(objective, others, replace(truth, outages=before), 0)


def needed_revert(objective: Objective, others: Sequence[Objective], truth: Truth) -> bool:
    """Whether a ``converge`` objective must not pass, because an outage clearly lasted until the revert of its fault."""
    if "converge" not in objective or objective["flaps"] == "allowed" or not _can_be_sampled(truth):
        return False
    windows = zip(_measured_from(objective, others, truth), _windows(objective, others, truth), strict=True)
    return any(
        not one.restart and one.undo < min(end, origin + objective["within"]) and _bad_before(truth, one.undo + truth.slack)
        for one, (_, origin, end, _) in windows
    )


def _recovered_near_revert(objective: Objective, others: Sequence[Objective], truth: Truth) -> bool:
    """Whether the samples may be unable to show that a ``converge`` objective was met before the revert of its fault."""
    margin = 2 * truth.period + truth.slack + truth.injecting
    for one in _measured_from(objective, others, truth) if "converge" in objective else ():
        stops = [stop for start, stop in truth.outages if start < one.undo and stop > one.at]
        if not one.restart and max([one.at, *stops]) + margin + objective["settle"] * (len(stops) > 1) > one.undo:
            return True
    return False


def merged(spans: Iterable[Span]) -> tuple[Span, ...]:
    """The union of spans, in order."""
    union: list[Span] = []
    for start, end in sorted(span for span in spans if span[1] > span[0]):
        if union and start <= union[-1][1]:
            union[-1] = (union[-1][0], max(union[-1][1], end))
        else:
            union.append((start, end))
    return tuple(union)


def overlap(spans: Iterable[Span], others: Sequence[Span]) -> float:
    return sum(max(0.0, min(end, until) - max(start, since)) for start, end in spans for since, until in others)


def _can_be_sampled(truth: Truth) -> bool:
    """Every good or bad stretch lasts two periods, and none begins so close to the end of a window that it is not seen."""
    least = 2 * truth.period
    changes = [instant for outage in truth.outages for instant in outage if instant < truth.ended]
    if any(later - earlier < least for earlier, later in pairwise(changes)):
        return False
    if any(instant > truth.watched_until - least for instant in changes):
        return False
    acts = [instant for one in truth.injections for instant in (one.at, one.undo)]
    return not any(act - least < start < act - truth.slack for start, _ in truth.outages for act in acts)


def _bad_before(truth: Truth, instant: float) -> bool:
    return any(start < instant - truth.slack - 1e-6 and instant < end for start, end in truth.outages)


def _measured_from(objective: Objective, others: Sequence[Objective], truth: Truth) -> list[Injection]:
    """The injections that an objective judges."""
    injections = truth.injections
    if "recover" in objective:
        step = objective.get("after") or max(injections, key=lambda one: one.undone).step
        *earlier, last = sorted((one for one in injections if one.step == step), key=lambda one: one.undo)
        return [one for one in earlier if any(one.undo <= later.at <= last.undo for later in injections if later != one)] + [
            last
        ]
    own = objective.get("after", injections[0].step)
    named = {other["after"] for other in others if "after" in other}
    owners = {other.get("after", injections[0].step) for other in others if "converge" in other}
    judged, owner = [], None
    for one in injections:
        owner = one.step if one.step in owners else owner
        if one.step == own or (owner == own and one.step not in named):
            judged.append(one)
    return judged


def _windows(objective: Objective, others: Sequence[Objective], truth: Truth) -> Iterator[tuple[float, float, float, bool]]:
    """For each judged injection: its time, when the clock starts, when its window ends, and whether a later act ended it."""
    watch = max(objective["within"], objective.get("onset_within", 0)) + objective["settle"]
    judged = {one for other in others if "stay" not in other for one in _measured_from(other, others, truth)}
    own = _measured_from(objective, others, truth)
    for one in own:
        origin = one.recovery_from if "recover" in objective else one.at
        later = [other for other in truth.injections if other.at > origin]
        if "recover" in objective and one != own[-1]:
            yield one.at, origin, later[0].at, True  # the next repetition never fails this one
            continue
        ends = [other.at for other in later if other in judged and not _bad_before(truth, other.at)]
        end = min(ends, default=max(truth.watched_until, origin + watch))
        if ends or not _bad_before(truth, end):  # other acts end the window only if the system recovers from them
            undos = [other.undo for other in truth.injections if not other.restart and other.undo >= origin + watch]
            acts = [other.at for other in later] + undos
            ends += [act for act in acts if act < end and not _bad_before(truth, act)]
        yield one.at, origin, min(ends, default=end), bool(ends)


def _in_time(objective: Objective, others: Sequence[Objective], truth: Truth, margin: float) -> bool:
    """Whether every judged recovery meets the objective, made easier by ``margin``."""
    for _, origin, end, cut in _windows(objective, others, truth):
        outages = [(start, min(stop, end)) for start, stop in truth.outages if start < end - cut * (truth.slack + 1e-6)]
        recovered = max([origin, *(stop for _, stop in outages)])
        if objective["flaps"] == "allowed":
            recovered = origin
            for start, stop in outages:
                needed = max(
                    recovered + objective["settle"], origin + max(objective.get("onset_within", 0), 2 * truth.interval)
                )
                if start > recovered and start >= needed - margin:
                    break
                recovered = max(recovered, stop)
        if recovered - origin > objective["within"] + margin:
            return False
    return True


def _left_open(objective: Objective, others: Sequence[Objective], truth: Truth) -> bool:
    """Whether a later action came before a member had recovered from its restart, or while a disturbance could still begin."""
    least = 2 * truth.period + truth.slack
    for since, origin, end, cut in _windows(objective, others, truth):
        restarted = "recover" in objective and any(one.restart for one in truth.injections if one.at == since)
        if cut and (end < origin + objective.get("onset_within", 0) + least or (restarted and _bad_before(truth, end))):
            return True
    return False


def _visible(objective: Objective, others: Sequence[Objective], truth: Truth) -> bool:
    """Whether the faults disturbed the indicator as the objective requires, and left time to sample it in between."""
    least = 2 * truth.period + truth.slack
    acts = sorted(instant for one in truth.injections for instant in (one.at, one.undo))
    if any(abs(stop - act) < least for _, stop in truth.outages for act in acts if stop < act + truth.period):
        return False
    if any(later.at - one.recovery_from < least for one, later in pairwise(truth.injections) if later.at > one.undo):
        return False
    if any(later.at - one.at < least for one, later in pairwise(truth.injections)):
        return False
    if objective["disturbance"] == "optional":
        return True
    for since, origin, end, _ in _windows(objective, others, truth):
        starts = [start for start, stop in truth.outages if stop > since + least and start < end - least]
        if objective["flaps"] == "allowed":  # the disturbance must come before the first good stretch that counts
            needed = origin + max(objective["settle"], objective.get("onset_within", 0), 2 * truth.interval)
            if not starts or (starts[0] > origin and starts[0] > needed - least):
                return False
        elif starts:
            return True
    return objective["flaps"] == "allowed"


def _stay(objective: Objective, truth: Truth) -> Expected:
    spans = truth.phases.get(objective["during"], ())
    length, least = sum(end - start for start, end in spans), 2 * truth.period
    parts = [overlap([outage], [span]) for outage in truth.outages for span in spans]
    shortest = 2 * truth.slack if truth.counter == "errors" else least  # a counter of errors misses nothing
    if not spans or any(0 < part < shortest for part in parts):
        return Expected(None)
    # By default two samples are tolerated, and nothing of a counter.
    lenient = objective.get("tolerate", 0 if truth.counter else 2 * truth.interval + truth.period)
    strict = objective.get("tolerate", 0 if truth.counter else 2 * truth.interval)

    def passes(tolerated: float, margin: float) -> bool:
        outages = [(start - margin, end + margin) for start, end in truth.outages if overlap([(start, end)], spans)]
        counted = merged(outage for outage in outages if outage[1] - outage[0] > tolerated)
        return overlap(counted, spans) <= objective["allowed"] * length

    if (verdict := passes(strict, truth.slack)) != passes(lenient, -truth.slack):
        return Expected(None)
    far = truth.slack + truth.period * (2 if truth.counter else 1)
    borders = [border for span in spans for border in span]
    apart = all(abs(instant - border) > far for outage in truth.outages for instant in outage for border in borders)
    long_enough = min(end - start for start, end in spans) >= least + far
    robust = passes(strict, far) == passes(lenient, -far) == verdict
    seen = all(part == 0 or part >= least for part in parts)
    may_hide = truth.page_age > max(strict, 0.5)  # an outage that is not tolerated fits between two pages
    return Expected(verdict, robust and long_enough and seen and (not verdict or (apart and not may_hide)))


def fewer_than(need: int, spans_by_member: Iterable[Sequence[Span]]) -> tuple[Span, ...]:
    """When fewer than ``need`` members were working, given when each of them was not."""
    members = [merged(spans) for spans in spans_by_member]
    instants = sorted({-math.inf, math.inf, *(instant for spans in members for span in spans for instant in span)})
    return merged(
        (start, end)
        for start, end in pairwise(instants)
        if sum(not any(since <= start < until for since, until in spans) for spans in members) < need
    )
