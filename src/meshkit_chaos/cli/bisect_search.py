"""The loop of ``bisect``: ask what to run, build it, run it, write it down; and the result when that ends."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from dataclasses import dataclass
from statistics import fmean

from meshkit_chaos.cli.app import say
from meshkit_chaos.cli.commit_runs import RECORDS, CommitRunner, trial_in_words
from meshkit_chaos.cli.run_targets import environment_class
from meshkit_chaos.clock import SystemClock
from meshkit_chaos.culprit.builds import CommitBuild
from meshkit_chaos.culprit.commits import GOOD, CommitRange, positions
from meshkit_chaos.culprit.explaining import answer, percent, remarks, tried_commits
from meshkit_chaos.culprit.results import BisectResult
from meshkit_chaos.culprit.search import UNDECIDED_RUNS, CulpritSearch, SearchSettings, SearchState
from meshkit_chaos.culprit.trial_log import TrialLog
from meshkit_chaos.culprit.trials import CommitTrial, held_to
from meshkit_chaos.errors import CannotRun, HistoryProblem
from meshkit_chaos.judge.phrases import counted
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.slo import Duration


@dataclass(frozen=True, slots=True, kw_only=True)
class Bisection:
    """``share``: where other machines put their trials. ``limit``: for every time, in place of the scenario's own."""

    runner: CommitRunner
    scenario: Scenario
    history: CommitRange
    settings: SearchSettings
    log: TrialLog
    share: str | None
    limit: Duration | None

    def go_on(self, *, runs: int, lasting: Duration | None) -> str:
        """Search until it is over, or for this budget; why it ended early, if it did."""
        clock = SystemClock()
        began, made, undecided = clock.monotonic_ns(), 0, 0
        self._exchange()
        for end in (self.history.bad, GOOD):
            self.runner.builds.needed(self.history.commits[end])
        search = self._search()
        state = search.state()
        while (wanted := state.next_run) is not None:
            if made >= runs:
                return f"The budget of {counted(runs, 'run')} is used up."
            if lasting is not None and clock.monotonic_ns() - began >= lasting.ns:
                return f"The budget of {lasting} is used up."
            commit = self.history.commits[wanted.commit]
            if problem := self.runner.builds.of(commit).problem:
                say(f"  it does not build: {problem}")
            else:
                made += 1
                trial = self.runner.run(self.scenario, commit, aim=wanted.aim, purpose=wanted.purpose)
                self._keep(trial)
                outcome = trial_in_words(self._judged(trial), search.objective)
                say(f"run {len(self.log.trials)}, {_doing(state, trial)}: {commit.short} {outcome}")
                # Any other commit is left out if its runs decide nothing. Without these two there is no search.
                stuck = wanted.commit in (GOOD, self.history.bad) and not self._search().decides(self._judged(trial))
                undecided = undecided + 1 if stuck else 0
                if undecided >= 2 * UNDECIDED_RUNS:
                    hint = f"look at the last one: meshkit-chaos report {self.runner.options.out / RECORDS / trial.id}"
                    raise CannotRun(f"{undecided} runs of {commit.short} in a row had no verdict: {trial.problem}", hint=hint)
            search = self._search()
            state = search.state()
        return "It does not fail on this machine." if state.outcome == "unfinished" else ""

    def result(self, *, branch: str, notes: Sequence[str], documents_changed: bool) -> BisectResult:
        """What is known by now."""
        search, commits, builds = self._search(), self.history.commits, self._builds()
        state = search.state()
        return BisectResult(
            scenario=self.scenario.id,
            objective=search.objective,
            environment_class=environment_class(self.runner.environment),
            branch=branch,
            good=commits[GOOD],
            bad=commits[-1],
            commits=len(commits) - 1,
            outcome=state.outcome,
            sentence=answer(search, state),
            suspects=tuple(commits[one] for one in positions(state.suspects.commits if state.suspects else 0)),
            certainty=state.suspects.certainty if state.suspects else None,
            steps=tuple(commits[one] for step in state.steps for one in positions(step.commits)),
            notes=(*remarks(search, state), *notes),
            command=self._command(search, state, documents_changed=documents_changed),
            runs=len(search.trials),
            builds=len(builds),
            seconds=round(sum(one.seconds for one in search.trials) + sum(one.seconds for one in builds.values()), 3),
            tried=tuple(tried_commits(search, state, {commit: build.problem for commit, build in builds.items()})),
        )

    def _builds(self) -> dict[str, CommitBuild]:
        return {commit: build for commit, build in self.runner.builds.known.items() if commit in self.history.position}

    def _judged(self, trial: CommitTrial) -> CommitTrial:
        return trial if self.limit is None else held_to(trial, self.limit.ns)

    def _search(self) -> CulpritSearch:
        trials, builds = [self._judged(trial) for trial in self.log.trials], self._builds()
        a_run = fmean(one.seconds for one in trials) if trials else 0
        return CulpritSearch(
            self.history,
            self.settings,
            trials=trials,
            builds={self.history.position[commit]: build.identity for commit, build in builds.items()},
            build_cost=fmean(one.seconds for one in builds.values()) / a_run if a_run and builds else 0,
        )

    def _keep(self, trial: CommitTrial) -> None:
        self.log.add(trial)
        try:
            self._exchange()
        except HistoryProblem as error:  # it worked at the start, and the next exchange makes up for this one
            say(f"not shared for now: {error.message}")

    def _exchange(self) -> None:
        if self.share is not None:
            from meshkit_chaos.history.places import opened_shelf  # noqa: PLC0415  # it brings SQLAlchemy along

            with opened_shelf(self.share) as shared:
                self.log.exchange(shared)

    def _command(self, search: CulpritSearch, state: SearchState, *, documents_changed: bool) -> str:
        """The comparison that shows the answer."""
        if state.outcome == "unfinished" or state.suspects is None or state.aim is None:
            return ""
        commits = self.history.commits
        before, after = search.around(state.suspects.commits) if state.suspects.commits else ([GOOD], self.history.bad)
        words = ["meshkit-chaos", "compare", commits[before[0]].short, commits[after].short, self.scenario.id]
        words += ["--seed", str(state.aim.seed), "--moment", str(Duration(state.aim.moment))]
        words += ["--documents-of", commits[-1].short] if documents_changed else []
        return shlex.join([*words, *self.runner.options.words()])


def _doing(state: SearchState, trial: CommitTrial) -> str:
    if trial.purpose == "search" and state.likeliest is not None:
        return f"{percent(state.likeliest.certainty)} certain"
    return {"reproduce": "the bad build", "confirm": "to confirm"}.get(trial.purpose, "for a second step")
