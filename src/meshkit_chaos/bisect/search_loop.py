"""The main loop of ``bisect``, and the store of its trials, which several machines can share."""

import hashlib
from collections.abc import Container, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from statistics import fmean
from typing import Final

import msgspec

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import HistoryProblem, JournalDamaged
from meshkit_chaos.base.formatting import format_count
from meshkit_chaos.base.logs import logger
from meshkit_chaos.base.redaction.credentials import format_command
from meshkit_chaos.bisect.algorithm import CulpritSearch, NextRun, SearchSettings, SearchState
from meshkit_chaos.bisect.commit_runner import CommitRunner, describe_trial
from meshkit_chaos.bisect.compare_statistics import MAX_PAIRS
from meshkit_chaos.bisect.results import BisectResult
from meshkit_chaos.bisect.search_report import collect_search_notes, collect_tried_commits, describe_outcome, format_certainty
from meshkit_chaos.bisect.trials import (
    CommitTrial,
    most_common_problem,
    never_starts,
    with_limit,
)
from meshkit_chaos.environments.secrets.resolution import Secrets, learn_scenarios
from meshkit_chaos.history.opening import open_remote_store
from meshkit_chaos.history.stores.folder import FileStore, FolderStore, read_files, require_content
from meshkit_chaos.run.builds.cache import CommitBuild
from meshkit_chaos.run.builds.commit_range import OLDEST, CommitRange, iter_positions
from meshkit_chaos.run.jobs.pool import JobPool
from meshkit_chaos.run.signals import latch_signals
from meshkit_chaos.run.targets.per_run import compute_environment_class
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.scenario.project.settings import Jobs
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.json_codec import decode, encode

# Stores the trials of one bisect search on disk, and synchronizes them with other machines.
#
# Each trial is a file that is written once, atomically. A search can therefore be killed at any time, and several machines can
# add to a directory, a bucket or a git branch in any order. Trials of different searches have different prefixes and never mix.


class TrialStore:
    """The on-disk store of the results of all runs (trials) that one bisect search has made on its commits.

    ``question`` holds everything that determines what a run of a commit shows, and identifies the search. Runs of commits that
    are not in ``commits`` are ignored.
    """

    def __init__(self, folder: Path, *, question: object, commits: Container[str]) -> None:
        self._store, self._commits = FolderStore(folder), commits
        self._prefix = f"bisect-{hashlib.sha256(encode(question)).hexdigest()[:16]}/"
        self._trials = dict(_load_trials(self._store, self._list_trial_files(self._store)))

    @property
    def trials(self) -> list[CommitTrial]:
        """The stored results of the runs of the commits in this bisect search, oldest first."""
        return [trial for _, trial in sorted(self._trials.items()) if trial.commit in self._commits]

    def add(self, trial: CommitTrial) -> None:
        self._save_locally(f"{self._prefix}{trial.id}.json", trial)

    def sync_with(self, shared: FileStore) -> None:
        """Copy the results of a bisect search's runs to and from a store that machines share, so that both have all of them.

        Raises HistoryProblem or JournalDamaged.
        """
        remote = self._list_trial_files(shared)
        for name, trial in _load_trials(shared, remote - self._trials.keys()):
            self._save_locally(name, trial)
        if local_only := self._trials.keys() - remote:
            shared.add({name: encode(self._trials[name]) for name in local_only})

    def _save_locally(self, name: str, trial: CommitTrial) -> None:
        """Write the result of one run of a commit to the local directory under this file name, and keep it in memory."""
        self._store.add({name: encode(trial)})
        self._trials[name] = trial

    def _list_trial_files(self, store: FileStore) -> set[str]:
        """Return the names of the files in a store that hold run results of this bisect search."""
        return {name for name in store.names() if name.startswith(self._prefix)}


def _load_trials(store: FileStore, names: Iterable[str]) -> Iterator[tuple[str, CommitTrial]]:
    """Yield the name of each file with the result of the run that it holds. Raises JournalDamaged if a file is invalid."""
    for name, content in read_files(store, sorted(names)):
        try:
            yield name, decode(require_content(content), CommitTrial)
        except (msgspec.MsgspecError, ValueError) as error:
            hint = "delete that file; the search then continues without that run"
            raise JournalDamaged(f"{store.where}/{name} is not a valid bisect run: {error}", hint=hint) from error


RESUME_HINT: Final = "Run the same command again to resume."
_MAX_RUNS_WITHOUT_VERDICT: Final = 20
_AUTO_RUNS: Final = 3
"""A run, and the one that follows each of its outcomes. A further step would need four more."""
_EXPECTED_FAILURES: Final = 12
"""The suggested ``compare`` command gets enough runs to expect this many failures."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Bisection:
    """A search for the commit that made a scenario fail, which builds and runs the candidate commits.

    ``share`` is the location through which several machines exchange their run results. ``limit`` replaces the scenario's limit
    for all measured times.
    """

    runner: CommitRunner
    scenario: Scenario
    history: CommitRange
    settings: SearchSettings
    log: TrialStore
    share: str | None
    limit: Duration | None
    jobs: Jobs = 1

    def run_search(self, *, runs: int, time_budget: Duration | None) -> str:
        """Build and run commits until the bisect search ends or its budget is used up.

        Return why the search ended early and how to continue, or an empty string.
        """
        clock = SystemClock()
        start_ns = clock.monotonic_ns()
        trials: list[CommitTrial] = []
        last_round: list[CommitTrial] = []
        self._exchange_trials()
        while True:
            search = self._build_search()
            state = search.state()
            if state.next_run is None:
                return f"The failure does not reproduce on this machine. {RESUME_HINT}" if state.outcome == "unfinished" else ""
            for name, end in (("bad", self.history.bad), ("good", self.history.good)):
                if never_starts([trial for trial in trials if trial.commit == self.history.commits[end].id]):
                    return f"The {name} build does not start. Fix the cause, or choose another commit with --{name}."
            if len(trials) >= runs:
                return f"The budget of {format_count(runs, 'run')} is used up. {RESUME_HINT}"
            if time_budget is not None and clock.monotonic_ns() - start_ns >= time_budget.ns:
                return f"The budget of {time_budget} is used up. {RESUME_HINT}"
            if len(trials) >= _MAX_RUNS_WITHOUT_VERDICT and not any(
                map(search.is_evidence, trials[-_MAX_RUNS_WITHOUT_VERDICT:])
            ):
                return (
                    f"{_MAX_RUNS_WITHOUT_VERDICT} runs in a row had no verdict. Fix the cause before you run the search again."
                )
            # After a run without a verdict, the next one is alone, because the neighbours may have been the cause.
            width = (_AUTO_RUNS if self.jobs == "auto" else self.jobs) if all(map(search.is_evidence, last_round)) else 1
            planned = search.look_ahead(min(width, runs - len(trials))) if width > 1 else [state.next_run]
            last_round = self._run_round([run for run in planned if self._build(run)], search, state)
            trials += last_round

    def _build(self, run: NextRun) -> bool:
        if problem := self.runner.builds.get_or_build(self.history.commits[run.commit]).problem:
            logger.warning(f"  the build failed: {problem}")
        return not problem

    def _run_round(self, planned: Sequence[NextRun], search: CulpritSearch, state: SearchState) -> list[CommitTrial]:
        """Make some runs side by side, and store each result at once. Nothing is built meanwhile, which would disturb them."""
        pool, trials = JobPool(self.jobs), list[CommitTrial]()

        def make(run: NextRun) -> None:
            commit = self.history.commits[run.commit]
            with pool.take_turn(alone=False, give_up=signals.stop_reason) as turn:
                if pool.stop_reason or signals.received:
                    return
                trial = self.runner.run(self.scenario, commit, aim=run.aim, purpose=run.purpose, reader=turn.follow)
            trials.append(trial)
            self._save_and_share(trial)
            outcome = describe_trial(self._apply_limit(trial), search.objective)
            logger.info(f"run {len(self.log.trials)}, {_describe_progress(state, trial)}: {commit.short} {outcome}")

        with latch_signals() as signals:
            pool.run_all(partial(make, run) for run in planned)
        if signals.received:
            raise KeyboardInterrupt
        return trials

    def result(self, *, branch: str, notes: Sequence[str], untested: Sequence[str], documents_changed: bool) -> BisectResult:
        """Build the result of the bisect search from the runs so far.

        ``notes`` are additional caveats to show. ``documents_changed`` is whether the scenario or environment file changed
        within the range. ``untested`` describes the changes that the builds do not contain.
        """
        search, commits, builds = self._build_search(), self.history.commits, self._builds_in_range()
        state, undecided = search.state(), [trial for trial in search.trials if not search.is_evidence(trial)]
        if untested and state.outcome in ("same-build", "good-fails-too"):
            state = SearchState(outcome="not-compared")
        return BisectResult(
            scenario=self.scenario.id,
            objective=search.objective,
            environment_class=compute_environment_class(self.runner.environment),
            branch=branch,
            good=commits[self.history.good],
            bad=commits[self.history.bad],
            commits=len(commits) - 1,
            outcome=state.outcome,
            sentence=describe_outcome(search, state)
            + (
                ", unless the cause is a change that was not compared"
                if untested and state.outcome in ("found", "one-of")
                else ""
            ),
            suspects=tuple(commits[position] for position in iter_positions(state.suspects.commits if state.suspects else 0)),
            certainty=state.suspects.certainty if state.suspects else None,
            steps=tuple(commits[position] for step in state.steps for position in iter_positions(step.commits)),
            notes=(*untested, *collect_search_notes(search, state), *notes),
            command=self._build_compare_command(search, state, documents_changed=documents_changed),
            runs=len(search.trials),
            seeks_fix=self.history.seeks_fix,
            runs_without_verdict=len(undecided),
            most_common_problem=most_common_problem(undecided),
            builds=len(builds),
            seconds=round(sum(trial.seconds for trial in search.trials) + sum(build.seconds for build in builds.values()), 3),
            tried=tuple(collect_tried_commits(search, state, {commit: build.problem for commit, build in builds.items()})),
        )

    def _builds_in_range(self) -> dict[str, CommitBuild]:
        return {commit: build for commit, build in self.runner.builds.known.items() if commit in self.history.position}

    def _apply_limit(self, trial: CommitTrial) -> CommitTrial:
        """Return the result of a commit's run, evaluated against the user's ``--slower-than`` on times if there is one."""
        return trial if self.limit is None else with_limit(trial, self.limit.ns)

    def _build_search(self) -> CulpritSearch:
        trials, builds = [self._apply_limit(trial) for trial in self.log.trials], self._builds_in_range()
        mean_run_s = fmean(trial.seconds for trial in trials) if trials else 0
        return CulpritSearch(
            self.history,
            self.settings,
            trials=trials,
            builds={self.history.position[commit]: build.identity for commit, build in builds.items()},
            build_cost=fmean(build.seconds for build in builds.values()) / mean_run_s if mean_run_s and builds else 0,
        )

    def _save_and_share(self, trial: CommitTrial) -> None:
        """Store the result of a commit's run, and share it with other machines. A failure to share is only a warning."""
        self.log.add(trial)
        try:
            self._exchange_trials()
        except HistoryProblem as error:  # it worked at the start, and the next exchange catches up
            logger.warning(f"could not share the run yet: {error.message}")

    def _exchange_trials(self) -> None:
        """Upload this machine's bisect run results and download those of other machines, if a shared location is set."""
        if self.share is not None:
            with open_remote_store(self.share) as shared:
                self.log.sync_with(shared)

    def _build_compare_command(self, search: CulpritSearch, state: SearchState, *, documents_changed: bool) -> str:
        """Return a ``compare`` command line that reproduces the regression that bisect found, or "" if there is no result."""
        if state.outcome == "unfinished" or state.suspects is None or state.aim is None:
            return ""
        commits = self.history.commits
        before, after = (
            search.nearest_runnable(state.suspects.commits) if state.suspects.commits else ([OLDEST], self.history.newest)
        )
        older = self.history.parent_outside_range(after) if state.outcome == "found" else ""
        words = ["meshkit-chaos", "compare", older[:10] or commits[before[0]].short, commits[after].short, self.scenario.id]
        words += ["--seed", str(state.aim.seed), "--offset", str(Duration(state.aim.moment))]
        words += ["--files-from", commits[-1].short] if documents_changed else []
        bad = commits[self.history.bad]
        words += ["--release-of", bad.short] if self.runner.find_release([self.scenario], bad) else []
        failing = commits[before[0] if self.history.seeks_fix else after]
        failures = [trial.results[search.objective].failed for trial in search.decided if trial.commit == failing.id]
        if any(failures) and not all(failures):
            words += ["--runs", str(min(MAX_PAIRS, _EXPECTED_FAILURES * len(failures) // sum(failures)))]
        redactor, options = Secrets.from_description(self.runner.environment).redactor, self.runner.options
        learn_scenarios(redactor, self.runner.environment, [self.scenario])
        return format_command([*words, *replace(options, variables=redactor.variables(options.variables)).to_arguments()])


def _describe_progress(state: SearchState, trial: CommitTrial) -> str:
    """Return a phrase for the progress log of a bisect search: its current certainty, or the purpose of the latest run."""
    if trial.purpose == "search" and state.likeliest is not None:
        return f"{format_certainty(state.likeliest.certainty)} certain"
    return {"reproduce": "reproducing on the bad build", "confirm": "confirming the result"}.get(
        trial.purpose, "checking for a second regression"
    )
