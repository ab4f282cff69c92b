"""The bisect algorithm, which determines what the trials so far show and which run to make next.

A search has no state other than its trials and builds, so any process on any machine can continue it. It reproduces the failure
on the bad build, narrows the range, confirms the culprit by running it and its parents, and then checks both sides of the
culprit for a second regression. In a search for a fix, the "culprit" is the commit from which on the failure is gone.
"""

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import pairwise
from typing import Final, Literal, NamedTuple

from meshkit_chaos.bisect.probabilities import (
    CommitRuns,
    Observations,
    Posterior,
    RunTally,
    SeriesKey,
    infer_culprit,
    infer_worsening_commit,
    sum_tallies,
    tally_run,
)
from meshkit_chaos.bisect.trials import CommitTrial, InjectionPoint, ObjectiveResult, TrialPurpose
from meshkit_chaos.plan.injection_offset import seeded_injection_offset
from meshkit_chaos.run.builds.commit_range import OLDEST, CommitRange, CommitSet, iter_positions, to_commit_set
from meshkit_chaos.slo import Duration

SearchOutcome = Literal["found", "one-of", "good-fails-too", "same-build", "not-reproduced", "unfinished", "not-compared"]

MAX_REPRODUCE_RUNS: Final = 30
"""The number of passes of the bad build after which the search gives up.

A failure that occurs in one run out of five stays hidden that long in one of 800 searches.
"""
_MAX_UNDECIDED_RUNS: Final = 4
"""The number of runs without a verdict after which a commit is skipped."""
_ODDS_DISCOUNT: Final = 3
"""The divisor applied to the model's odds before they are reported.

The model is right on average, but rare failures are its worst case.
"""
_CONFIRMING_RUNS: Final = 2
_MAX_SECOND_STEP_RUNS: Final = 40
_SECOND_STEP_THRESHOLD: Final = 0.15
"""The search for a second regression continues while its probability exceeds this value. Its prior is 10 %."""
_RUNS_PER_BUILD: Final = 4
"""The approximate number of runs that share the cost of one build."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SearchSettings:
    """The settings of a bisect search for the commit that made a scenario fail.

    ``aims`` holds the seeds and injection times that are known to cause the failure, and ``window`` is the range of injection
    times from which to try others. If ``objective`` is empty, the first objective that fails is used.
    """

    certainty: float = 0.95
    objective: str = ""
    aims: tuple[InjectionPoint, ...] = ()
    window: Duration = field(default_factory=lambda: Duration(0))
    machine: str = ""


class NextRun(NamedTuple):
    """The run that a bisect search needs next: the commit's position, the seed and injection time (``aim``), and why."""

    commit: int
    aim: InjectionPoint
    purpose: TrialPurpose


class Suspects(NamedTuple):
    """The commits that a bisect search suspects of causing a failure, with its certainty that one of them did.

    This is one commit, or several that runs cannot tell apart.
    """

    commits: CommitSet
    certainty: float


@dataclass(frozen=True, slots=True, kw_only=True)
class SearchState:
    """The current conclusion of a bisect search, and the run to make next.

    ``next_run`` is None when the search is over. ``steps`` holds other commits that made the scenario worse. ``aim`` is the
    seed and injection time at which the scenario fails. ``likeliest`` holds the most probable commits while there is no
    conclusion.
    """

    outcome: SearchOutcome
    next_run: NextRun | None = None
    suspects: Suspects | None = None
    likeliest: Suspects | None = None
    steps: tuple[Suspects, ...] = ()
    aim: InjectionPoint | None = None


def reported_certainty(probability: float) -> float:
    """Convert the modelled probability that a commit caused a failure into the lower certainty that users are shown.

    The odds are discounted, because the model is overconfident about rare failures.
    """
    return probability / (probability + _ODDS_DISCOUNT * max(0.0, 1 - probability))


class CulpritSearch:
    """A probabilistic bisect search for the commit that made a scenario fail.

    From the runs so far (``trials``), it derives the likely commits and which run to make next. ``builds`` maps each built
    commit to its digest, or to None if it does not build. ``build_cost`` is the cost of a build, measured in runs.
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
        self.decided = [trial for trial in trials if self.is_evidence(trial)]
        self._failures = [trial for trial in self.decided if self.objective and trial.results[self.objective].failed]
        self._runs = Counter(history.position[trial.commit] for trial in self.decided)
        self._failing = to_commit_set(history.position[trial.commit] for trial in self._failures)
        self.unbuilt = to_commit_set(commit for commit, digest in builds.items() if digest is None)
        self.undecidable = to_commit_set(self._find_undecidable())
        self.taken_back = {} if history.seeks_fix else dict(self._find_reverted_failures())
        self._usable = history.all & ~self.unbuilt & ~self.undecidable
        for commit, revert in self.taken_back.items():
            self._usable &= ~history.descendants[commit] | history.descendants[revert]
        # An old branch may fail because it lacks a fix from the good commit, so it runs only once its merge is the suspect.
        if behind := self._usable & history.behind:
            self._usable &= ~behind
            self._usable |= behind & self._certain_suspects()

    def is_evidence(self, trial: CommitTrial) -> bool:
        """Return whether a run of a commit counts as evidence, because it has a result for the objective being bisected.

        Until the failing objective is known, a run counts only if it has results for all objectives.
        """
        return self.objective in trial.results if self.objective else bool(trial.results) and not trial.problem

    def state(self) -> SearchState:
        """Return the bisect search's current conclusion about which commit caused the failure, and the run to make next."""
        state = self._compute_state()
        if state.next_run is None or not self.trials or not self._lacks_verdict(self.trials[-1]):
            return state
        # Run the bad build to find out whether the commit or the machine caused the missing verdict.
        return replace(state, next_run=state.next_run._replace(commit=self.history.bad))

    def look_ahead(self, count: int) -> list[NextRun]:
        """Return up to ``count`` runs to make side by side: the next one, and those that would follow each of its outcomes.

        A run that may not be needed is not worth a build that takes longer than a run.
        """
        runs: list[NextRun] = []
        level = [self]
        while level and len(runs) < count:
            wanted = {run: search for search in level if (run := search.state().next_run) is not None}
            cheap = [run for run in wanted if not runs or run.commit in self.builds or self._build_cost < 1]
            runs += cheap
            outcomes = (True, False) if self.objective else (False,)
            level = [wanted[run].assume(run, failed) for run in cheap for failed in outcomes] if len(runs) < count else []
        return runs[:count]

    def assume(self, run: NextRun, failed: bool) -> CulpritSearch:
        """Return the search as it would be after a run with this outcome."""
        results = {self.objective or "any": ObjectiveResult(failed=failed)}
        commit, machine = self.history.commits[run.commit].id, self.settings.machine
        guess = CommitTrial(id="", commit=commit, aim=run.aim, purpose=run.purpose, results=results, machine=machine)
        return CulpritSearch(
            self.history, self.settings, trials=[*self.trials, guess], builds=self.builds, build_cost=self._build_cost
        )

    def _compute_state(self) -> SearchState:
        """Derive the bisect search's outcome, the suspected commits and the next run from the runs so far.

        The search reproduces the failure, narrows the range, confirms the result, and then checks for further regressions.
        """
        if self._has_same_binaries(self.history.good, self.history.bad):
            return SearchState(outcome="same-build")
        observed = self._collect_observations(self._usable)
        if not observed:
            run = self._next_reproduction_run()
            return SearchState(outcome="unfinished" if run else "not-reproduced", next_run=run)
        posterior = infer_culprit(self.history, self._filter_suspects(self.history.all), observed)
        leader = self._leading_suspects(posterior)
        injection_point = max(
            observed, key=lambda setup: (setup.machine == self.settings.machine, _count_failures(observed[setup]))
        ).aim
        if self._failing >> self.history.good & 1 and reported_certainty(posterior.no_culprit) >= self.settings.certainty:
            return SearchState(
                outcome="good-fails-too", suspects=Suspects(0, reported_certainty(posterior.no_culprit)), aim=injection_point
            )
        run = (
            self._next_confirmation_run(leader, injection_point)
            if leader.certainty >= self.settings.certainty
            else self._next_search_run(posterior)
        )
        if run is not None or leader.certainty < self.settings.certainty:
            return SearchState(
                outcome="unfinished",
                next_run=run,
                suspects=self._remaining_suspects(posterior),
                likeliest=leader,
                aim=injection_point,
            )
        steps, run = ((), None) if self.history.seeks_fix else self._find_second_regressions(leader, injection_point)
        outcome: SearchOutcome = "found" if leader.commits.bit_count() == 1 else "one-of"
        return SearchState(outcome=outcome, next_run=run, suspects=leader, steps=steps, aim=injection_point)

    def nearest_runnable(self, suspects: CommitSet) -> tuple[list[int], int]:
        """Return the nearest testable commits before the suspected commits, and the nearest one that contains them.

        Commits are given by their position in the range. A commit that does not build, for example, is not testable.
        """
        ancestors = self.history.ancestors
        before = [
            (ancestors[parent] & self._usable).bit_length() - 1
            for parent in self.history.parents[next(iter_positions(suspects))]
        ]
        return before, next(iter_positions(self.history.descendants[suspects.bit_length() - 1] & self._usable))

    def _certain_suspects(self) -> CommitSet:
        """Return the commits that most probably caused the failure if the required certainty is reached, or else none."""
        observed, suspects = self._collect_observations(self._usable), self._filter_suspects(self.history.all)
        if not observed or not suspects:
            return 0
        leader = self._leading_suspects(infer_culprit(self.history, suspects, observed))
        return leader.commits if leader.certainty >= self.settings.certainty else 0

    def _find_undecidable(self) -> Iterator[int]:
        """Yield the commits whose runs repeatedly had no verdict, although the run just before each had one.

        The bisect search skips these commits. The preceding verdicts rule out a busy machine as the cause.
        """
        attempts = Counter(
            trial.commit for earlier, trial in pairwise(self.trials) if self.is_evidence(earlier) and self._lacks_verdict(trial)
        )
        return (self.history.position[name] for name, runs in attempts.items() if runs >= _MAX_UNDECIDED_RUNS)

    def _lacks_verdict(self, trial: CommitTrial) -> bool:
        """Return whether the commit that a run tested has had no pass or fail verdict in any run so far.

        The result is always false for the good and the bad commit at the ends of the bisected range.
        """
        commit = self.history.position[trial.commit]
        return not self._runs[commit] and commit not in (self.history.good, self.history.bad)

    def _find_reverted_failures(self) -> Iterator[tuple[int, int]]:
        """Yield each commit that introduced a failure and was later reverted, together with its revert.

        Failures before the revert reveal nothing about the bad build.
        """
        for commit, revert in self.history.reverted_by.items():
            if self._failing & self.history.ancestors[commit] == 1 << commit:
                yield commit, revert

    def _has_same_binaries(self, first: int, second: int) -> bool:
        """Return whether two commits were both built and produced identical binaries."""
        return self.builds.get(first) is not None and self.builds[first] == self.builds.get(second)

    def _filter_suspects(self, commits: CommitSet) -> CommitSet:
        """Return those of the commits that can have caused the failure.

        This excludes the oldest commit, and any commit that builds to the same binaries as one of its parents.
        """
        unchanged = [
            position
            for position in self.builds
            if any(self._has_same_binaries(position, parent) for parent in self.history.parents[position])
        ]
        return commits & ~to_commit_set([OLDEST, *unchanged])

    def _collect_observations(self, commits: CommitSet) -> Observations:
        """Return statistics of the passed and failed runs of these commits, grouped by machine, seed and injection time.

        Groups in which no run ever failed are omitted, because their passes prove nothing.
        """
        failing_series = {(trial.machine, trial.aim) for trial in self._failures}
        found: dict[SeriesKey, dict[int, tuple[list[RunTally], list[RunTally]]]] = defaultdict(dict)
        for trial in self.decided:
            series, commit = SeriesKey(trial.machine, trial.aim), self.history.position[trial.commit]
            if series in failing_series and commits >> commit & 1:
                result = trial.results[self.objective]
                passed, failed = found[series].setdefault(commit, ([], []))
                (failed if result.failed else passed).append(tally_run(result))
        return {
            series: {commit: CommitRuns(*map(sum_tallies, tallies)) for commit, tallies in runs.items()}
            for series, runs in found.items()
        }

    def _next_reproduction_run(self) -> NextRun | None:
        """Return the next run of the bad build that tries to reproduce the failure, or None if no more are due.

        Each seed and injection time that is known to fail is tried once. Then, until the failure occurs on this machine, new
        injection times alternate with the known ones.
        """
        machine = self.settings.machine
        tried = sum(trial.machine == machine and trial.purpose == "reproduce" for trial in self.decided)
        elsewhere = (trial.aim for trial in self._failures if trial.machine != machine)
        known = list(dict.fromkeys([*self.settings.aims, *elsewhere]))
        if tried < len(known):
            return NextRun(self.history.bad, known[tried], "reproduce")
        if tried >= MAX_REPRODUCE_RUNS or any(trial.machine == machine for trial in self._failures):
            return None
        turn, again = divmod(tried, 2) if known else (tried, 0)
        fresh = InjectionPoint(seed=turn + 1, moment=seeded_injection_offset(self.settings.window, seed=turn + 1).ns)
        return NextRun(self.history.bad, known[turn % len(known)] if again else fresh, "reproduce")

    def _next_search_run(self, posterior: Posterior) -> NextRun | None:
        """Return the run that is expected to reveal the most about which commit caused the failure, for its cost.

        Return None if the failure does not reproduce on this machine.
        """
        local_series = [series for series in posterior.steady if series.machine == self.settings.machine]
        if (run := self._next_reproduction_run()) is not None or not local_series:
            return run
        commits = list(iter_positions(self._usable))
        builds = [self.history.answers_that_fail(commit) for commit in commits]
        with_build = 1 + self._build_cost / _RUNS_PER_BUILD
        choices = (
            (gain if commit in self.builds else gain / with_build, commit, series.aim)
            for series in local_series
            for commit, gain in zip(commits, posterior.information_gains(series, builds), strict=True)
        )
        _, commit, aim = max(choices, key=lambda choice: choice[0])
        return NextRun(commit, aim, "search")

    def _leading_suspects(self, posterior: Posterior) -> Suspects:
        """Return the commit that most probably caused the failure, with the certainty to report.

        If runs cannot tell several commits apart, they are returned together.
        """
        groups: dict[CommitSet, list[int]] = defaultdict(list)
        probabilities = posterior.commit_probabilities()
        for commit in probabilities:
            groups[self.history.descendants[commit] & self._usable].append(commit)
        probability, best = max((len(commits) * probabilities[commits[0]], commits) for commits in groups.values())
        return Suspects(to_commit_set(best), reported_certainty(probability))

    def _remaining_suspects(self, posterior: Posterior) -> Suspects:
        """Return the smallest set of commits that, with the required certainty, includes the one that caused the failure.

        This assumes that a commit caused the failure at all.
        """
        commits, probability = 0, 0.0
        for group, per_commit in sorted(posterior.groups, key=lambda pair: -pair[1]):
            commits, probability = commits | group.commits, probability + per_commit * group.commits.bit_count()
            if reported_certainty(probability + posterior.no_culprit) >= self.settings.certainty:
                break
        return Suspects(commits, reported_certainty(probability))

    def _next_confirmation_run(self, suspects: Suspects, injection_point: InjectionPoint) -> NextRun | None:
        """Return the next run needed to confirm that the suspected commits caused the failure, or None if confirmed.

        A commit is never blamed unless it was seen to fail, nor named as the fix unless its parent was. The good and the bad
        commit are also run, because a second regression shows only in comparison with them.
        """
        before, culprit = self.nearest_runnable(suspects.commits)
        failing_side = before if self.history.seeks_fix else [culprit]
        if not self._failing & to_commit_set(failing_side):
            return NextRun(min(failing_side, key=self._runs.__getitem__), injection_point, "confirm")
        wanted = (culprit, *before, self.history.good, self.history.bad)
        return next(
            (NextRun(commit, injection_point, "confirm") for commit in wanted if self._runs[commit] < _CONFIRMING_RUNS), None
        )

    def _find_second_regressions(
        self, culprit: Suspects, injection_point: InjectionPoint
    ) -> tuple[tuple[Suspects, ...], NextRun | None]:
        """Search before and after the commit that caused the failure (``culprit``) for others that made runs worse.

        Return the commits found, and the next run as long as the runs on one side appear to differ among themselves.
        """
        after = self.history.descendants[next(iter_positions(culprit.commits))]
        may_run = sum(trial.purpose == "second step" for trial in self.trials) < _MAX_SECOND_STEP_RUNS
        steps, run = [], None
        for side in (self.history.all & ~after, after):
            suspects = self._filter_suspects(side) & ~culprit.commits
            if not suspects:
                continue
            posterior = infer_worsening_commit(self.history, suspects, self._collect_observations(side & self._usable))
            step = self._leading_suspects(posterior)
            if step.certainty >= self.settings.certainty:
                steps.append(step)
                continue
            if reported_certainty(1 - posterior.no_culprit) >= self.settings.certainty:
                steps.append(self._remaining_suspects(posterior))
            if may_run and 1 - posterior.no_culprit > _SECOND_STEP_THRESHOLD:
                run = run or NextRun(self._find_midpoint(posterior, side), injection_point, "second step")
        return tuple(steps), run

    def _find_midpoint(self, posterior: Posterior, candidates: CommitSet) -> int:
        """Return the testable commit among ``candidates`` that splits the probability of a regression most evenly.

        It is the commit for which it is least certain whether it contains the regression, and so the best to run next.
        """
        half = (1 - posterior.no_culprit) / 2
        return min(
            iter_positions(candidates & self._usable),
            key=lambda commit: (abs(posterior.probability_of(self.history.ancestors[commit]) - half), self._runs[commit]),
        )


def _count_failures(runs: Mapping[int, CommitRuns]) -> int:
    return sum(counts.failed.runs for counts in runs.values())
