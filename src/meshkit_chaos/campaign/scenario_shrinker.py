"""Find the fewest faults and the mildest values with which a failing scenario still fails.

The caller supplies callbacks that validate a scenario and run it once. Failures are random, so one failing run never justifies
a reduction: a sequential test with stated error rates decides each one. The final scenario is confirmed with new runs, because
the runs that selected it are biased in its favour.

The search removes steps by delta debugging (A. Zeller, R. Hildebrandt, *Simplifying and Isolating Failure-Inducing Input*,
2002), then simplifies the structure, and then reduces numbers by bisection. It uses no clock and no I/O. The same outcomes
always lead to the same steps, which allows an interrupted search to be resumed.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Final, Protocol

from meshkit_chaos.campaign.failure_statistics import SequentialTest, suited_to
from meshkit_chaos.campaign.scenario_reductions import Dial, dials, removable, simpler, without
from meshkit_chaos.json_codec import encode
from meshkit_chaos.scenario.model import Scenario

_ENOUGH_FAILURES: Final = 3


class Stopped(Exception):
    """Raised to end a shrink search early.

    ``over`` means that no further run is possible, because of an interrupt or a broken environment. Otherwise the budget is
    used up, and the best scenario so far is still confirmed.
    """

    def __init__(self, reason: str, *, over: bool) -> None:
        super().__init__(reason)
        self.reason, self.over = reason, over


class ShrinkProgress(Protocol):
    """A receiver of the progress of a shrink search, for display to the user."""

    def measured(self, failures: int, runs: int, test: SequentialTest | None) -> None:
        """Handle the measured failure rate of the original scenario. ``test`` is None if it never failed."""
        ...

    def decided(self, what: str, kept: bool, failures: int, runs: int) -> None:
        """Handle the decision to keep or discard the reduction that ``what`` describes."""
        ...


@dataclass(frozen=True, slots=True, kw_only=True)
class Questions:
    """The callbacks and limits of a shrink search.

    ``is_valid`` checks a candidate scenario. ``attempt`` runs it once and returns whether it failed like the original, and
    ``confirm_attempt`` does the same with separate runs for the chosen scenario. At most ``initial_runs`` runs are made to
    reproduce the failure, and ``confirm_runs`` runs to confirm the result.
    """

    sound: Callable[[Scenario], bool]
    attempt: Callable[[Scenario], bool]
    again: Callable[[Scenario], bool]
    told: ShrinkProgress
    error: float = 0.05
    first: int = 20
    confirm: int = 10


@dataclass(frozen=True, slots=True, kw_only=True)
class Shrunk:
    """The smallest failing scenario that a shrink search found.

    ``failures`` and ``runs`` count the confirmation runs. ``reductions`` describes the changes that were kept. ``stopped`` is
    why the search ended early, if it did. ``test`` is None if the failure was not reproduced, and nothing was reduced in that
    case.
    """

    scenario: Scenario
    failures: int
    runs: int
    kept: tuple[str, ...]
    test: SequentialTest | None
    stopped: str = ""

    @property
    def confirmed(self) -> bool:
        """Whether the confirmation runs also show that the reduced scenario still fails."""
        return self.test is not None and self.failures >= 2 and self.failures / self.runs > self.test.seldom


@dataclass(slots=True)
class _Found:
    """A reduced scenario that still fails, and a description of the change that produced it."""

    scenario: Scenario
    what: str


@dataclass(slots=True)
class _Search:
    """The state of a shrink search: the reductions accepted so far, and the cached decision for each candidate."""

    asked: Questions
    test: SequentialTest
    forms: list[_Found]
    decisions: dict[bytes, bool] = field(default_factory=dict)

    @property
    def best(self) -> Scenario:
        """The smallest scenario so far that still fails."""
        return self.forms[-1].scenario

    def keeps(self, scenario: Scenario, what: str) -> bool:
        """Return whether a candidate is valid and still fails, and if so make it the best scenario.

        Decisions are cached, so no candidate is tested twice.
        """
        if scenario == self.best:
            return False
        key = encode(scenario)
        if key not in self.decisions:
            self.decisions[key] = self.asked.sound(scenario) and self._still_fails(scenario, what)
        if self.decisions[key]:
            self.forms.append(_Found(scenario, what))
        return self.decisions[key]

    def given(self, outcomes: Sequence[bool], stopped: str) -> Shrunk:
        """Return the search's result for the best scenario, given the outcomes of its confirmation runs."""
        return Shrunk(
            scenario=self.best,
            failures=sum(outcomes),
            runs=len(outcomes),
            kept=_last_words(form.what for form in self.forms if form.what),
            test=self.test,
            stopped=stopped,
        )

    def _still_fails(self, scenario: Scenario, what: str) -> bool:
        """Run a candidate until the sequential test decides, report the decision, and return whether it still fails."""
        outcomes: list[bool] = []
        while (state := self.test.decide(outcomes)) == "open":
            outcomes.append(self.asked.attempt(scenario))
        self.asked.told.decided(what, state == "still", sum(outcomes), len(outcomes))
        return state == "still"


def _last_words(said: Iterable[str]) -> tuple[str, ...]:
    """Return the descriptions of reductions, keeping only the last for a number that was reduced several times."""
    return tuple({line.partition(": ")[0]: line for line in said}.values())


def shrink(scenario: Scenario, asked: Questions) -> Shrunk:
    """Reduce a failing scenario as far as it still fails, and confirm the result with new runs.

    Never raises ``Stopped``. A search that is stopped returns the best scenario so far.
    """
    try:
        failures, runs = _measured(scenario, asked)
    except Stopped as stop:
        return Shrunk(scenario=scenario, failures=0, runs=0, kept=(), test=None, stopped=stop.reason)
    if not failures:
        asked.told.measured(0, runs, None)
        return Shrunk(scenario=scenario, failures=0, runs=runs, kept=(), test=None)
    search = _Search(asked, suited_to(failures / runs, error=asked.error), [_Found(scenario, "")])
    asked.told.measured(failures, runs, search.test)
    try:
        _leave_out_steps(search)
        _take_structure_away(search)
        _turn_numbers_down(search)
    except Stopped as stop:
        return search.given((), stop.reason) if stop.over else _confirmed(search, stop.reason)
    return _confirmed(search, "")


def _measured(scenario: Scenario, asked: Questions) -> tuple[int, int]:
    """Run the scenario until it has failed a few times or the run limit is reached, and return (failures, runs)."""
    failures = runs = 0
    while runs < asked.first and failures < _ENOUGH_FAILURES:
        failures += asked.attempt(scenario)
        runs += 1
    return failures, runs


def _leave_out_steps(search: _Search) -> None:
    """Remove steps by delta debugging: try halves and then smaller parts, until no single step can be removed."""
    whole = search.best
    steps, parts = removable(whole.steps), 2
    while len(steps) > 1:
        chosen = _smaller(search, whole, steps, _cut(steps, parts))
        if chosen is not None:
            steps, parts = chosen, max(2, min(parts - 1, len(chosen)))
        elif parts >= len(steps):
            return
        else:
            parts = min(2 * parts, len(steps))


def _cut(steps: tuple[str, ...], parts: int) -> list[tuple[str, ...]]:
    """Split step ids into consecutive parts of nearly equal size."""
    ends = [len(steps) * number // parts for number in range(parts + 1)]
    return [steps[begin:end] for begin, end in pairwise(ends)]


def _smaller(
    search: _Search, whole: Scenario, steps: tuple[str, ...], parts: Sequence[tuple[str, ...]]
) -> tuple[str, ...] | None:
    """Return the first part of the steps, or else the first complement of a part, that still fails, or None."""
    rests = [tuple(name for name in steps if name not in part) for part in parts]
    for kept in dict.fromkeys((*parts, *rests)):
        left_out = [name for name in steps if name not in kept]
        gone = frozenset(removable(whole.steps)) - set(kept)
        if left_out and kept and search.keeps(without(whole, gone), f"without {', '.join(left_out)}"):
            return kept
    return None


def _take_structure_away(search: _Search) -> None:
    """Apply structural simplifications, such as removing a repetition, for as long as the scenario still fails."""
    while any(search.keeps(form.scenario, form.what) for form in simpler(search.best)):
        pass


def _turn_numbers_down(search: _Search) -> None:
    """Make each number in the scenario as mild as possible, one at a time and in the order of the steps."""
    for what in [dial.what for dial in dials(search.best)]:
        for dial in [found for found in dials(search.best) if found.what == what]:
            _turn_down(search, dial)


def _turn_down(search: _Search, dial: Dial) -> None:
    """Bisect one number to the mildest value at which the scenario still fails."""

    def fails(value: float) -> bool:
        return search.keeps(dial.turned(value), f"{dial.what}: {dial.written(value)}")

    if fails(dial.gentlest):
        return
    failing, passing = dial.value, dial.gentlest
    while (middle := dial.between(failing, passing)) is not None:
        if fails(middle):
            failing = middle
        else:
            passing = middle


def _confirmed(search: _Search, stopped: str) -> Shrunk:
    """Confirm the best scenario with new runs, falling back to the previous reduction if it no longer fails."""
    while True:
        outcomes: list[bool] = []
        try:
            while len(outcomes) < search.asked.confirm and not _lost(search, outcomes):
                outcomes.append(search.asked.again(search.best))
        except Stopped as stop:
            return search.given(outcomes, stop.reason)
        if not _lost(search, outcomes):
            return search.given(outcomes, stopped)
        search.asked.told.decided(f"{search.forms.pop().what}, run again", False, sum(outcomes), len(outcomes))


def _lost(search: _Search, outcomes: Sequence[bool]) -> bool:
    """Return whether confirmation runs show that the latest reduction no longer fails.

    This is never true for the original scenario, which has no fallback.
    """
    return len(search.forms) > 1 and search.test.decide(outcomes) == "no-longer"
