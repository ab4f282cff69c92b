"""The loop of ``bisect``: ask what to run, build it, run it, write it down; and the result when that ends."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from dataclasses import dataclass
from statistics import fmean
from typing import Final

from meshkit_chaos.clock import SystemClock
from meshkit_chaos.culprit.builds import CommitBuild
from meshkit_chaos.culprit.commit_runs import CommitRunner, trial_in_words
from meshkit_chaos.culprit.commits import GOOD, CommitRange, positions
from meshkit_chaos.culprit.comparing import MOST_PAIRS
from meshkit_chaos.culprit.explaining import answer, percent, remarks, tried_commits
from meshkit_chaos.culprit.results import BisectResult
from meshkit_chaos.culprit.search import CulpritSearch, SearchSettings, SearchState
from meshkit_chaos.culprit.trial_log import TrialLog
from meshkit_chaos.culprit.trials import CommitTrial, held_to
from meshkit_chaos.environments.secrets import Secrets
from meshkit_chaos.errors import HistoryProblem
from meshkit_chaos.execution.targets import environment_class
from meshkit_chaos.judge.phrases import counted
from meshkit_chaos.logs import logger
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.slo import Duration

_FRUITLESS_RUNS: Final = 20
_FAILURES_TO_SHOW: Final = 12
"""A comparison is given as many runs as bring about so many failures."""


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
        began = clock.monotonic_ns()
        made: list[CommitTrial] = []
        self._exchange()
        for end in (self.history.bad, GOOD):
            self.runner.builds.needed(self.history.commits[end])
        while True:
            search = self._search()
            state = search.state()
            if state.next_run is None:
                return "The failure does not reproduce on this machine." if state.outcome == "unfinished" else ""
            if len(made) >= runs:
                return f"The budget of {counted(runs, 'run')} is used up."
            if lasting is not None and clock.monotonic_ns() - began >= lasting.ns:
                return f"The budget of {lasting} is used up."
            if len(made) >= _FRUITLESS_RUNS and not any(map(search.decides, made[-_FRUITLESS_RUNS:])):
                return f"{_FRUITLESS_RUNS} runs in a row had no verdict, the last because {made[-1].problem}."
            position, aim, purpose = state.next_run
            commit = self.history.commits[position]
            if problem := self.runner.builds.of(commit).problem:
                logger.warning(f"  the build failed: {problem}")
                continue
            made.append(trial := self.runner.run(self.scenario, commit, aim=aim, purpose=purpose))
            self._keep(trial)
            outcome = trial_in_words(self._judged(trial), search.objective)
            logger.info(f"run {len(self.log.trials)}, {_doing(state, trial)}: {commit.short} {outcome}")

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
            logger.warning(f"could not share the run yet: {error.message}")

    def _exchange(self) -> None:
        if self.share is not None:
            from meshkit_chaos.history.places import opened_shelf  # noqa: PLC0415  # start-up time

            with opened_shelf(self.share) as shared:
                self.log.exchange(shared)

    def _command(self, search: CulpritSearch, state: SearchState, *, documents_changed: bool) -> str:
        """The comparison that shows the answer."""
        if state.outcome == "unfinished" or state.suspects is None or state.aim is None:
            return ""
        commits = self.history.commits
        before, after = search.around(state.suspects.commits) if state.suspects.commits else ([GOOD], self.history.bad)
        older = self.history.older_parent(after) if state.outcome == "found" else ""
        words = ["meshkit-chaos", "compare", older[:10] or commits[before[0]].short, commits[after].short, self.scenario.id]
        words += ["--seed", str(state.aim.seed), "--moment", str(Duration(state.aim.moment))]
        words += ["--documents-of", commits[-1].short] if documents_changed else []
        there = [one.results[search.objective].failed for one in search.decided if one.commit == commits[after].id]
        if any(there) and not all(there):
            words += ["--runs", str(min(MOST_PAIRS, _FAILURES_TO_SHOW * len(there) // sum(there)))]
        hide = Secrets.of(self.runner.environment).redactor.text
        return shlex.join(map(hide, [*words, *self.runner.options.words()]))


def _doing(state: SearchState, trial: CommitTrial) -> str:
    if trial.purpose == "search" and state.likeliest is not None:
        return f"{percent(state.likeliest.certainty)} certain"
    return {"reproduce": "reproducing on the bad build", "confirm": "confirming the result"}.get(
        trial.purpose, "checking for a second regression"
    )
