"""What the trials so far show, and which run to make next. Pure.

A search has no state but its trials and builds, so any process on any machine can go on with it. It sees the bad build fail,
narrows the range down, confirms the answer on the commit and its parents, and looks for a second step on both sides of it.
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
"""Passes of the bad build after which it is given up. A failure in one run of five hides that long once in 800 searches."""
_UNDECIDED_RUNS: Final = 4
"""A commit is left out after so many runs without a verdict."""
_CAUTION: Final = 3
"""The model's odds are divided by this before they are stated: it is right on average, and rare failures are its worst case."""
_CONFIRMING_RUNS: Final = 2
_SECOND_STEP_RUNS: Final = 40
_WORTH_FOLLOWING: Final = 0.15
"""A second step is looked for while it is this likely. Before any run it has 10 %."""
_RUNS_OF_A_BUILD: Final = 4
"""About so many runs share the cost of a build."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SearchSettings:
    """``aims``: where it is known to have failed. ``window``: where else to strike. No ``objective``: the first that fails."""

    certainty: float = 0.95
    objective: str = ""
    aims: tuple[StrikeAim, ...] = ()
    window: Duration = field(default_factory=lambda: Duration(0))
    machine: str = ""


class NextRun(NamedTuple):
    commit: int
    aim: StrikeAim
    purpose: TrialPurpose


class Suspects(NamedTuple):
    """One commit, or several that no run can tell apart, and the stated certainty that it is among them."""

    commits: CommitSet
    certainty: float


@dataclass(frozen=True, slots=True, kw_only=True)
class SearchState:
    """``next_run`` is None when the search is over. ``steps``: other commits that made it worse. ``aim``: where it fails.

    ``likeliest``: who is ahead while there is no answer.
    """

    outcome: SearchOutcome
    next_run: NextRun | None = None
    suspects: Suspects | None = None
    likeliest: Suspects | None = None
    steps: tuple[Suspects, ...] = ()
    aim: StrikeAim | None = None


def stated(chance: float) -> float:
    """The certainty that people are told, for a chance of the model."""
    return chance / (chance + _CAUTION * max(0.0, 1 - chance))


class CulpritSearch:
    """``builds``: a digest for each commit that was built, None if it does not build. ``build_cost``: of a build, in runs."""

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
        # An old branch may fail for lack of a fix that the good commit has. It is run once its merge is known to be to blame.
        if behind := self._usable & history.behind:
            self._usable &= ~behind
            self._usable |= behind & self._certain_suspects()

    def decides(self, trial: CommitTrial) -> bool:
        """Whether a run is evidence. Until it is known which objective fails, a pass has to be one of them all."""
        return self.objective in trial.results if self.objective else bool(trial.results) and not trial.problem

    def state(self) -> SearchState:
        state = self._state()
        if state.next_run is None or not self.trials or not self._doubtful(self.trials[-1]):
            return state
        # Is it the commit or the machine that gives no verdict? A run of the bad build tells.
        return replace(state, next_run=state.next_run._replace(commit=self.history.bad))

    def _state(self) -> SearchState:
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
        """The nearest commits that can be run: without the suspects, and with them."""
        ancestors = self.history.ancestors
        before = [(ancestors[one] & self._usable).bit_length() - 1 for one in self.history.parents[next(positions(suspects))]]
        return before, next(positions(self.history.descendants[suspects.bit_length() - 1] & self._usable))

    def _certain_suspects(self) -> CommitSet:
        observed, suspects = self._observed(self._usable), self._suspects(self.history.all)
        if not observed or not suspects:
            return 0
        leader = self._leader(who_broke_it(self.history, suspects, observed))
        return leader.commits if leader.certainty >= self.settings.certainty else 0

    def _undecidable(self) -> Iterator[int]:
        """Commits that never had a verdict, though the runs right before theirs had: so it was not a busy machine."""
        alone = Counter(
            trial.commit for earlier, trial in pairwise(self.trials) if self.decides(earlier) and self._doubtful(trial)
        )
        return (self.history.position[name] for name, runs in alone.items() if runs >= _UNDECIDED_RUNS)

    def _doubtful(self, trial: CommitTrial) -> bool:
        commit = self.history.position[trial.commit]
        return not self._runs[commit] and commit not in (GOOD, self.history.bad)

    def _taken_back(self) -> Iterator[tuple[int, int]]:
        """Commits with which it failed and that were reverted. Failures up to the revert say nothing of the bad build."""
        for commit, revert in self.history.reverted_by.items():
            if self._failing & self.history.ancestors[commit] == 1 << commit:
                yield commit, revert

    def _same_bytes(self, one: int, other: int) -> bool:
        return self.builds.get(one) is not None and self.builds[one] == self.builds.get(other)

    def _suspects(self, among: CommitSet) -> CommitSet:
        """A commit that builds to the same bytes as its parent changed nothing."""
        idle = [one for one in self.builds if any(self._same_bytes(one, parent) for parent in self.history.parents[one])]
        return among & ~set_of([GOOD, *idle])

    def _observed(self, commits: CommitSet) -> Observed:
        """The runs of these commits. Passes at a moment at which nothing ever failed prove nothing, and are left out."""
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
        """The bad build once at each known aim; until it fails here, again at those and at new moments in turn."""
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
        """The commit and the aim that tell most for their time. None if nothing fails on this machine."""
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
        alike: dict[CommitSet, list[int]] = defaultdict(list)
        chances = belief.chances()
        for commit in chances:
            alike[self.history.descendants[commit] & self._usable].append(commit)
        chance, best = max((len(commits) * chances[commits[0]], commits) for commits in alike.values())
        return Suspects(set_of(best), stated(chance))

    def _remaining(self, belief: Belief) -> Suspects:
        """The fewest commits that hold the culprit with the wanted certainty, if a commit did it at all."""
        commits, chance = 0, 0.0
        for group, each in sorted(belief.groups, key=lambda pair: -pair[1]):
            commits, chance = commits | group.commits, chance + each * group.commits.bit_count()
            if stated(chance + belief.nobody) >= self.settings.certainty:
                break
        return Suspects(commits, stated(chance))

    def _confirming(self, leader: Suspects, aim: StrikeAim) -> NextRun | None:
        """Nobody is named whose commit was not seen to fail. The ends are run, too: a second step shows only beside them."""
        before, culprit = self.around(leader.commits)
        if not self._failing >> culprit & 1:
            return NextRun(culprit, aim, "confirm")
        wanted = (culprit, *before, GOOD, self.history.bad)
        return next((NextRun(commit, aim, "confirm") for commit in wanted if self._runs[commit] < _CONFIRMING_RUNS), None)

    def _second_steps(self, leader: Suspects, aim: StrikeAim) -> tuple[tuple[Suspects, ...], NextRun | None]:
        """Search the commits without the culprit, and those with it, as long as their runs seem to differ among themselves."""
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
        """The commit of which it is least clear whether it has the change."""
        half = (1 - belief.nobody) / 2
        return min(
            positions(side & self._usable),
            key=lambda commit: (abs(belief.chance(self.history.ancestors[commit]) - half), self._runs[commit]),
        )


def _failures_in(runs: Mapping[int, CommitRuns]) -> int:
    return sum(one.failed.runs for one in runs.values())
