"""Find the fewest faults and the mildest values with which a failing scenario still fails.

The caller supplies callbacks that validate a scenario and run it once. Failures are random, so one failing run never justifies
a reduction: a sequential test with stated error rates decides each one. The final scenario is confirmed with new runs, because
the runs that selected it are biased in its favour.

The search removes steps by delta debugging (A. Zeller, R. Hildebrandt, *Simplifying and Isolating Failure-Inducing Input*,
2002), then simplifies the structure, and then reduces numbers by bisection. It uses no clock and no I/O. The same outcomes
always lead to the same steps, which allows an interrupted search to be resumed.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Final, Protocol

from meshkit_chaos.run.searches.reductions import (
    TunableValue,
    find_tunable_values,
    list_simplifications,
    removable_step_ids,
    without_steps,
)
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.slo.json_codec import encode
from meshkit_chaos.verdict.failure_rate import SequentialTest, design_sequential_test

_ENOUGH_FAILURES: Final = 3


class Stopped(Exception):
    """Raised to end the search for a minimal failing scenario (``shrink``) early.

    ``over`` means that no further run is possible, because of an interrupt or a broken environment. Otherwise the budget is
    used up, and the best scenario so far is still confirmed.
    """

    def __init__(self, reason: str, *, over: bool) -> None:
        super().__init__(reason)
        self.reason, self.over = reason, over


class ShrinkProgress(Protocol):
    """A receiver of the progress of a shrink search, for display to the user."""

    def on_failure_rate(self, failures: int, runs: int, test: SequentialTest | None) -> None:
        """Handle the measured failure rate of the original scenario. ``test`` is None if it never failed."""
        ...

    def on_decision(self, description: str, kept: bool, failures: int, runs: int) -> None:
        """Handle the decision to keep or discard one simplification of the failing scenario, with its run counts."""
        ...


@dataclass(frozen=True, slots=True, kw_only=True)
class ShrinkConfig:
    """The callbacks and limits of a search for a minimal failing scenario.

    ``is_valid`` checks a candidate scenario. ``attempt`` runs it once and returns whether it failed like the original, and
    ``confirm_attempt`` does the same with separate runs for the chosen scenario. At most ``first`` runs are made to reproduce
    the failure, and ``confirm_runs`` runs to confirm the result.
    """

    is_valid: Callable[[Scenario], bool]
    attempt: Callable[[Scenario], bool]
    confirm_attempt: Callable[[Scenario], bool]
    progress: ShrinkProgress
    error: float = 0.05
    first: int = 20
    confirm_runs: int = 10


@dataclass(frozen=True, slots=True, kw_only=True)
class ShrinkOutcome:
    """The smallest failing scenario that a shrink search found.

    ``failures`` and ``runs`` count the confirmation runs. ``kept`` describes the changes that were kept. ``stopped`` is why the
    search ended early, if it did. ``test`` is None if the failure was not reproduced, and nothing was reduced in that case.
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
        return self.test is not None and self.failures >= 2 and self.failures / self.runs > self.test.low_rate


@dataclass(slots=True)
class _Reduction:
    """A reduced scenario that still fails, and a description of the change that produced it."""

    scenario: Scenario
    description: str


@dataclass(slots=True)
class _ShrinkState:
    """The state of a shrink search: the reductions accepted so far, and the cached decision for each candidate."""

    config: ShrinkConfig
    test: SequentialTest
    accepted: list[_Reduction]
    decisions: dict[bytes, bool] = field(default_factory=dict)

    @property
    def best(self) -> Scenario:
        """The smallest scenario so far that still fails."""
        return self.accepted[-1].scenario

    def try_reduction(self, scenario: Scenario, description: str) -> bool:
        """Return whether a candidate is valid and still fails, and if so make it the best scenario.

        Decisions are cached, so no candidate is tested twice.
        """
        if scenario == self.best:
            return False
        key = encode(scenario)
        if key not in self.decisions:
            self.decisions[key] = self.config.is_valid(scenario) and self._still_fails(scenario, description)
        if self.decisions[key]:
            self.accepted.append(_Reduction(scenario, description))
        return self.decisions[key]

    def build_outcome(self, outcomes: Sequence[bool], stopped: str) -> ShrinkOutcome:
        """Return the search's result for the best scenario, given the outcomes of its confirmation runs."""
        return ShrinkOutcome(
            scenario=self.best,
            failures=sum(outcomes),
            runs=len(outcomes),
            kept=_latest_descriptions(reduction.description for reduction in self.accepted if reduction.description),
            test=self.test,
            stopped=stopped,
        )

    def _still_fails(self, scenario: Scenario, description: str) -> bool:
        """Run a candidate until the sequential test decides, report the decision, and return whether it still fails."""
        outcomes: list[bool] = []
        while (state := self.test.decide(outcomes)) == "open":
            outcomes.append(self.config.attempt(scenario))
        self.config.progress.on_decision(description, state == "still", sum(outcomes), len(outcomes))
        return state == "still"


def _latest_descriptions(descriptions: Iterable[str]) -> tuple[str, ...]:
    """Return the descriptions of the changes that shrank a scenario, keeping only the last for each reduced number."""
    return tuple({line.partition(": ")[0]: line for line in descriptions}.values())


def shrink(scenario: Scenario, config: ShrinkConfig) -> ShrinkOutcome:
    """Reduce a failing scenario as far as it still fails, and confirm the result with new runs.

    Never raises ``Stopped``. A search that is stopped returns the best scenario so far.
    """
    try:
        failures, runs = _measure_failure_rate(scenario, config)
    except Stopped as stop:
        return ShrinkOutcome(scenario=scenario, failures=0, runs=0, kept=(), test=None, stopped=stop.reason)
    if not failures:
        config.progress.on_failure_rate(0, runs, None)
        return ShrinkOutcome(scenario=scenario, failures=0, runs=runs, kept=(), test=None)
    search = _ShrinkState(config, design_sequential_test(failures / runs, error=config.error), [_Reduction(scenario, "")])
    config.progress.on_failure_rate(failures, runs, search.test)
    try:
        _remove_steps(search)
        _simplify_structure(search)
        _reduce_numbers(search)
    except Stopped as stop:
        return search.build_outcome((), stop.reason) if stop.over else _confirm_best(search, stop.reason)
    return _confirm_best(search, "")


def _measure_failure_rate(scenario: Scenario, config: ShrinkConfig) -> tuple[int, int]:
    """Run the scenario until it has failed a few times or the run limit is reached, and return (failures, runs)."""
    failures = runs = 0
    while runs < config.first and failures < _ENOUGH_FAILURES:
        failures += config.attempt(scenario)
        runs += 1
    return failures, runs


def _remove_steps(search: _ShrinkState) -> None:
    """Remove steps by delta debugging: try halves and then smaller parts, until no single step can be removed."""
    original = search.best
    steps, parts = removable_step_ids(original.steps), 2
    while len(steps) > 1:
        chosen = _find_failing_subset(search, original, steps, _split_evenly(steps, parts))
        if chosen is not None:
            steps, parts = chosen, max(2, min(parts - 1, len(chosen)))
        elif parts >= len(steps):
            return
        else:
            parts = min(2 * parts, len(steps))


def _split_evenly(steps: tuple[str, ...], parts: int) -> list[tuple[str, ...]]:
    """Split step ids into consecutive parts of nearly equal size."""
    ends = [len(steps) * number // parts for number in range(parts + 1)]
    return [steps[begin:end] for begin, end in pairwise(ends)]


def _find_failing_subset(
    search: _ShrinkState, original: Scenario, steps: tuple[str, ...], parts: Sequence[tuple[str, ...]]
) -> tuple[str, ...] | None:
    """Return the first part of the steps, or else the first complement of a part, that still fails, or None."""
    complements = [tuple(name for name in steps if name not in part) for part in parts]
    for kept in dict.fromkeys((*parts, *complements)):
        left_out = [name for name in steps if name not in kept]
        removed = frozenset(removable_step_ids(original.steps)) - set(kept)
        if left_out and kept and search.try_reduction(without_steps(original, removed), f"without {', '.join(left_out)}"):
            return kept
    return None


def _simplify_structure(search: _ShrinkState) -> None:
    """Apply structural simplifications, such as removing a repetition, for as long as the scenario still fails."""
    while any(
        search.try_reduction(candidate.scenario, candidate.description) for candidate in list_simplifications(search.best)
    ):
        pass


def _reduce_numbers(search: _ShrinkState) -> None:
    """Make each number in the scenario as mild as possible, one at a time and in the order of the steps."""
    for label in [tunable.label for tunable in find_tunable_values(search.best)]:
        for tunable in [found for found in find_tunable_values(search.best) if found.label == label]:
            _reduce_number(search, tunable)


def _reduce_number(search: _ShrinkState, tunable: TunableValue) -> None:
    """Bisect one number to the mildest value at which the scenario still fails."""

    def fails_at(value: float) -> bool:
        """Return whether the scenario still fails with the number set to this value, and keep that version if so."""
        return search.try_reduction(tunable.apply(value), f"{tunable.label}: {tunable.format_value(value)}")

    if fails_at(tunable.gentlest):
        return
    failing, passing = tunable.value, tunable.gentlest
    while (middle := tunable.midpoint(failing, passing)) is not None:
        if fails_at(middle):
            failing = middle
        else:
            passing = middle


def _confirm_best(search: _ShrinkState, stopped: str) -> ShrinkOutcome:
    """Confirm the best scenario with new runs, falling back to the previous reduction if it no longer fails."""
    while True:
        outcomes: list[bool] = []
        try:
            while len(outcomes) < search.config.confirm_runs and not _is_refuted(search, outcomes):
                outcomes.append(search.config.confirm_attempt(search.best))
        except Stopped as stop:
            return search.build_outcome(outcomes, stop.reason)
        if not _is_refuted(search, outcomes):
            return search.build_outcome(outcomes, stopped)
        search.config.progress.on_decision(
            f"{search.accepted.pop().description}, run again", False, sum(outcomes), len(outcomes)
        )


def _is_refuted(search: _ShrinkState, outcomes: Sequence[bool]) -> bool:
    """Return whether confirmation runs show that the latest reduction no longer fails.

    This is never true for the original scenario, which has no fallback.
    """
    return len(search.accepted) > 1 and search.test.decide(outcomes) == "no-longer"
