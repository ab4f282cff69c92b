"""The bisect algorithm, which determines what the trials so far show and which run to make next.

A search has no state other than its trials and builds, so any process on any machine can continue it. It reproduces the failure
on the bad build, narrows the range, confirms the culprit by running it and its parents, and then checks both sides of the
culprit for a second regression.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import pairwise
from typing import Final, Literal, NamedTuple

from meshkit_chaos.culprit.belief import Belief, CommitRuns, Observed, SeriesKey, who_broke_it, who_made_it_worse
from meshkit_chaos.culprit.commits import GOOD, CommitRange, CommitSet, positions, set_of
from meshkit_chaos.culprit.likelihood import RunTally, summed, tally_of
from meshkit_chaos.culprit.trials import CommitTrial, StrikeAim, TrialPurpose
from meshkit_chaos.plan.spreading import drawn_moment
from meshkit_chaos.slo import Duration

SearchOutcome = Literal["found", "one-of", "good-fails-too", "same-build", "not-reproduced", "unfinished"]

PATIENCE: Final = 30
"""The number of passes of the bad build after which the search gives up.

A failure that occurs in one run out of five stays hidden that long in one of 800 searches.
"""
_UNDECIDED_RUNS: Final = 4
"""The number of runs without a verdict after which a commit is skipped."""
_CAUTION: Final = 3
"""The divisor applied to the model's odds before they are reported.

The model is right on average, but rare failures are its worst case.
"""
_CONFIRMING_RUNS: Final = 2
_SECOND_STEP_RUNS: Final = 40
_WORTH_FOLLOWING: Final = 0.15
"""The search for a second regression continues while its probability exceeds this value. Its prior is 10 %."""
_RUNS_OF_A_BUILD: Final = 4
"""The approximate number of runs that share the cost of one build."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SearchSettings:
    """The settings of a bisect search.

    ``aims`` holds the injection points that are known to fail, and ``window`` is the injection window for trying others. If
    ``objective`` is empty, the first objective that fails is used.
    """

    certainty: float = 0.95
    objective: str = ""
    aims: tuple[StrikeAim, ...] = ()
    window: Duration = field(default_factory=lambda: Duration(0))
    machine: str = ""


class NextRun(NamedTuple):
    """The run that a bisect search needs next: the commit's position, the injection point and the purpose."""

    commit: int
    aim: StrikeAim
    purpose: TrialPurpose


class Suspects(NamedTuple):
    """One commit, or several indistinguishable ones, with the reported certainty that they include the culprit."""

    commits: CommitSet
    certainty: float


@dataclass(frozen=True, slots=True, kw_only=True)
class SearchState:
    """The current conclusion of a bisect search, and the run to make next.

    ``next_run`` is None when the search is over. ``steps`` holds other commits that made the scenario worse. ``aim`` is the
    injection point at which it fails. ``likeliest`` holds the leading suspects while there is no conclusion.
    """

    outcome: SearchOutcome
    next_run: NextRun | None = None
    suspects: Suspects | None = None
    likeliest: Suspects | None = None
    steps: tuple[Suspects, ...] = ()
    aim: StrikeAim | None = None


def stated(chance: float) -> float:
    """Convert a probability from the model into the more conservative certainty that is reported to users."""
    return chance / (chance + _CAUTION * max(0.0, 1 - chance))


class CulpritSearch:
    """A probabilistic bisect search, which derives the suspects and the next run from the trials so far.

    ``builds`` maps each built commit to its digest, or to None if it does not build. ``build_cost`` is the cost of a build,
    measured in runs.
    """

    def __init__(
        self,
        history: CommitRange,
        settings: SearchSettings,
        *,
        trials: Sequence[CommitTrial],
        builds: Mapping[int, str | None],
        build_cost: float = 0.0,
    ) -> None:
        self.history, self.settings, self.trials, self.builds = history, settings, trials, builds
        self._build_cost = build_cost
        missed = (name for trial in trials for name, result in trial.results.items() if result.failed)
        self.objective = settings.objective or next(missed, "")
        self.decided = [trial for trial in trials if self.decides(trial)]
        self._failures = [trial for trial in self.decided if self.objective and trial.results[self.objective].failed]
        self._runs = Counter(history.position[trial.commit] for trial in self.decided)
        self._failing = set_of(history.position[trial.commit] for trial in self._failures)
        self.unbuilt = set_of(commit for commit, digest in builds.items() if digest is None)
        self.undecidable = set_of(self._undecidable())
        self.taken_back = dict(self._taken_back())
        self._usable = history.all & ~self.unbuilt & ~self.undecidable
        for commit, revert in self.taken_back.items():
            self._usable &= ~history.descendants[commit] | history.descendants[revert]
        # An old branch may fail because it lacks a fix from the good commit, so it runs only once its merge is the suspect.
        if behind := self._usable & history.behind:
            self._usable &= ~behind
            self._usable |= behind & self._certain_suspects()

    def decides(self, trial: CommitTrial) -> bool:
        """Return whether a trial counts as evidence, because it has a result for the objective being searched.

        Until the failing objective is known, a trial counts only if it has results for all objectives.
        """
        return self.objective in trial.results if self.objective else bool(trial.results) and not trial.problem

    def state(self) -> SearchState:
        """Return the search's current conclusion and the run to make next."""
        state = self._state()
        if state.next_run is None or not self.trials or not self._doubtful(self.trials[-1]):
            return state
        # Run the bad build to find out whether the commit or the machine caused the missing verdict.
        return replace(state, next_run=state.next_run._replace(commit=self.history.bad))

    def _state(self) -> SearchState:
        """Derive the outcome, the suspects and the next run from the trials, by the current phase of the search."""
        if self._same_bytes(GOOD, self.history.bad):
            return SearchState(outcome="same-build")
        observed = self._observed(self._usable)
        if not observed:
            run = self._reproducing()
            return SearchState(outcome="unfinished" if run else "not-reproduced", next_run=run)
        belief = who_broke_it(self.history, self._suspects(self.history.all), observed)
        leader = self._leader(belief)
        aim = max(observed, key=lambda one: (one.machine == self.settings.machine, _failures_in(observed[one]))).aim
        if self._failing >> GOOD & 1 and stated(belief.nobody) >= self.settings.certainty:
            return SearchState(outcome="good-fails-too", suspects=Suspects(0, stated(belief.nobody)), aim=aim)
        run = self._confirming(leader, aim) if leader.certainty >= self.settings.certainty else self._searching(belief)
        if run is not None or leader.certainty < self.settings.certainty:
            return SearchState(outcome="unfinished", next_run=run, suspects=self._remaining(belief), likeliest=leader, aim=aim)
        steps, run = self._second_steps(leader, aim)
        outcome: SearchOutcome = "found" if leader.commits.bit_count() == 1 else "one-of"
        return SearchState(outcome=outcome, next_run=run, suspects=leader, steps=steps, aim=aim)

    def around(self, suspects: CommitSet) -> tuple[list[int], int]:
        """Return the nearest runnable commits that lack the suspects, and the nearest one that contains them."""
        ancestors = self.history.ancestors
        before = [(ancestors[one] & self._usable).bit_length() - 1 for one in self.history.parents[next(positions(suspects))]]
        return before, next(positions(self.history.descendants[suspects.bit_length() - 1] & self._usable))

    def _certain_suspects(self) -> CommitSet:
        """Return the leading suspects if they have reached the required certainty, and otherwise the empty set."""
        observed, suspects = self._observed(self._usable), self._suspects(self.history.all)
        if not observed or not suspects:
            return 0
        leader = self._leader(who_broke_it(self.history, suspects, observed))
        return leader.commits if leader.certainty >= self.settings.certainty else 0

    def _undecidable(self) -> Iterator[int]:
        """Yield the commits that repeatedly had no verdict although the runs just before had one.

        The preceding verdicts rule out a busy machine as the cause.
        """
        alone = Counter(
            trial.commit for earlier, trial in pairwise(self.trials) if self.decides(earlier) and self._doubtful(trial)
        )
        return (self.history.position[name] for name, runs in alone.items() if runs >= _UNDECIDED_RUNS)

    def _doubtful(self, trial: CommitTrial) -> bool:
        """Return whether a trial's commit has no conclusive run yet and is neither the good nor the bad commit."""
        commit = self.history.position[trial.commit]
        return not self._runs[commit] and commit not in (GOOD, self.history.bad)

    def _taken_back(self) -> Iterator[tuple[int, int]]:
        """Yield each commit that introduced a failure and was later reverted, together with its revert.

        Failures before the revert reveal nothing about the bad build.
        """
        for commit, revert in self.history.reverted_by.items():
            if self._failing & self.history.ancestors[commit] == 1 << commit:
                yield commit, revert

    def _same_bytes(self, one: int, other: int) -> bool:
        """Return whether two commits were both built and produced identical binaries."""
        return self.builds.get(one) is not None and self.builds[one] == self.builds.get(other)

    def _suspects(self, among: CommitSet) -> CommitSet:
        """Return the commits without the good commit and without any that build to the same bytes as a parent."""
        idle = [one for one in self.builds if any(self._same_bytes(one, parent) for parent in self.history.parents[one])]
        return among & ~set_of([GOOD, *idle])

    def _observed(self, commits: CommitSet) -> Observed:
        """Tally the passed and failed runs of these commits by series.

        Series in which nothing ever failed are omitted, because their passes prove nothing.
        """
        telling = {(trial.machine, trial.aim) for trial in self._failures}
        found: dict[SeriesKey, dict[int, tuple[list[RunTally], list[RunTally]]]] = defaultdict(dict)
        for trial in self.decided:
            series, commit = SeriesKey(trial.machine, trial.aim), self.history.position[trial.commit]
            if series in telling and commits >> commit & 1:
                result = trial.results[self.objective]
                passed, failed = found[series].setdefault(commit, ([], []))
                (failed if result.failed else passed).append(tally_of(result))
        return {
            series: {commit: CommitRuns(*map(summed, both)) for commit, both in runs.items()} for series, runs in found.items()
        }

    def _reproducing(self) -> NextRun | None:
        """Return the next run of the bad build that tries to reproduce the failure, or None if no more are due.

        Each known injection point is tried once. Then, until the failure occurs on this machine, new offsets alternate with the
        known ones.
        """
        machine = self.settings.machine
        tried = sum(trial.machine == machine and trial.purpose == "reproduce" for trial in self.decided)
        elsewhere = (trial.aim for trial in self._failures if trial.machine != machine)
        known = list(dict.fromkeys([*self.settings.aims, *elsewhere]))
        if tried < len(known):
            return NextRun(self.history.bad, known[tried], "reproduce")
        if tried >= PATIENCE or any(trial.machine == machine for trial in self._failures):
            return None
        turn, again = divmod(tried, 2) if known else (tried, 0)
        fresh = StrikeAim(seed=turn + 1, moment=drawn_moment(self.settings.window, seed=turn + 1).ns)
        return NextRun(self.history.bad, known[turn % len(known)] if again else fresh, "reproduce")

    def _searching(self, belief: Belief) -> NextRun | None:
        """Return the run with the most expected information for its cost, or None if nothing fails on this machine."""
        here = [series for series in belief.steady if series.machine == self.settings.machine]
        if (run := self._reproducing()) is not None or not here:
            return run
        commits = list(positions(self._usable))
        builds = [self.history.ancestors[commit] for commit in commits]
        with_build = 1 + self._build_cost / _RUNS_OF_A_BUILD
        choices = (
            (gain if commit in self.builds else gain / with_build, commit, series.aim)
            for series in here
            for commit, gain in zip(commits, belief.gains(series, builds), strict=True)
        )
        _, commit, aim = max(choices, key=lambda choice: choice[0])
        return NextRun(commit, aim, "search")

    def _leader(self, belief: Belief) -> Suspects:
        """Return the most probable group of commits that runs cannot distinguish, with its reported certainty."""
        alike: dict[CommitSet, list[int]] = defaultdict(list)
        chances = belief.chances()
        for commit in chances:
            alike[self.history.descendants[commit] & self._usable].append(commit)
        chance, best = max((len(commits) * chances[commits[0]], commits) for commits in alike.values())
        return Suspects(set_of(best), stated(chance))

    def _remaining(self, belief: Belief) -> Suspects:
        """Return the smallest set of commits that contains the culprit, if there is one, with the required certainty."""
        commits, chance = 0, 0.0
        for group, each in sorted(belief.groups, key=lambda pair: -pair[1]):
            commits, chance = commits | group.commits, chance + each * group.commits.bit_count()
            if stated(chance + belief.nobody) >= self.settings.certainty:
                break
        return Suspects(commits, stated(chance))

    def _confirming(self, leader: Suspects, aim: StrikeAim) -> NextRun | None:
        """Return the next run needed to confirm the leading suspects, or None if they are confirmed.

        A commit is never blamed unless it was seen to fail. The good and the bad commit are also run, because a second
        regression shows only in comparison with them.
        """
        before, culprit = self.around(leader.commits)
        if not self._failing >> culprit & 1:
            return NextRun(culprit, aim, "confirm")
        wanted = (culprit, *before, GOOD, self.history.bad)
        return next((NextRun(commit, aim, "confirm") for commit in wanted if self._runs[commit] < _CONFIRMING_RUNS), None)

    def _second_steps(self, leader: Suspects, aim: StrikeAim) -> tuple[tuple[Suspects, ...], NextRun | None]:
        """Search before and after the culprit for other commits that made runs worse.

        Return the commits found, and the next run as long as the runs on one side appear to differ among themselves.
        """
        after = self.history.descendants[next(positions(leader.commits))]
        may_run = sum(trial.purpose == "second step" for trial in self.trials) < _SECOND_STEP_RUNS
        steps, run = [], None
        for side in (self.history.all & ~after, after):
            suspects = self._suspects(side) & ~leader.commits
            if not suspects:
                continue
            belief = who_made_it_worse(self.history, suspects, self._observed(side & self._usable))
            step = self._leader(belief)
            if step.certainty >= self.settings.certainty:
                steps.append(step)
                continue
            if stated(1 - belief.nobody) >= self.settings.certainty:
                steps.append(self._remaining(belief))
            if may_run and 1 - belief.nobody > _WORTH_FOLLOWING:
                run = run or NextRun(self._halving(belief, side), aim, "second step")
        return tuple(steps), run

    def _halving(self, belief: Belief, side: CommitSet) -> int:
        """Return the runnable commit in ``side`` for which it is least certain whether it contains the change."""
        half = (1 - belief.nobody) / 2
        return min(
            positions(side & self._usable),
            key=lambda commit: (abs(belief.chance(self.history.ancestors[commit]) - half), self._runs[commit]),
        )


def _failures_in(runs: Mapping[int, CommitRuns]) -> int:
    return sum(one.failed.runs for one in runs.values())
