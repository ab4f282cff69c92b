"""Build and run individual commits for ``bisect`` and ``compare``, using the YAML files of one fixed commit."""

import asyncio
import os
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final

from msgspec import structs

from meshkit_chaos.base.clock import SystemClock, ulid
from meshkit_chaos.base.errors import CannotRun, EnvironmentBusy, EnvironmentDirty, UsageError
from meshkit_chaos.base.escaping import one_line
from meshkit_chaos.base.exit_status import note_results_directory
from meshkit_chaos.base.formatting import format_list, format_measured_time
from meshkit_chaos.base.logs import logger
from meshkit_chaos.bisect.trials import (
    CommitTrial,
    InjectionPoint,
    TrialPurpose,
    explain_indirect_failure,
    explain_undecided,
    extract_objective_results,
)
from meshkit_chaos.environments.binaries.version_overrides import settings_of
from meshkit_chaos.environments.commands.allowlist import CommandUse, reject_commands
from meshkit_chaos.environments.templates import with_variables
from meshkit_chaos.plan.permissions import find_cordoning_scenarios
from meshkit_chaos.plan.upgrades import has_upgrade
from meshkit_chaos.run.builds.cache import BuildCache, derive_recipe
from meshkit_chaos.run.builds.commit_range import Commit
from meshkit_chaos.run.builds.last_release import with_release_before, with_release_of
from meshkit_chaos.run.builds.repository import SourceRepository
from meshkit_chaos.run.builds.worktrees import open_worktrees
from meshkit_chaos.run.campaign import Campaign, Provenance, run_campaign
from meshkit_chaos.run.request import BuildUnderTest, RunRequest, Selection, TargetOptions, Timing
from meshkit_chaos.run.rollback.after_crash import RecoveryOptions, undo_run
from meshkit_chaos.run.rollback.recover import find_runs_to_recover
from meshkit_chaos.run.signals import interrupting, latch_signals
from meshkit_chaos.run.targets.per_run import DeployedRunTarget, RunObservers, compute_environment_class, hide_secrets
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.registry import is_deployed, is_virtual
from meshkit_chaos.scenario.input_files import (
    SCENARIOS,
    load_scenarios_and_environment,
    named_environment_file,
    read_document,
    read_environment_sources,
)
from meshkit_chaos.scenario.model import Repeats, Scenario, ScenarioFile, ScenarioFilter
from meshkit_chaos.scenario.project.settings import MAX_JOBS
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.invocation_log import InvocationEnded, read_invocation_log
from meshkit_chaos.verdict.journal.files import Reader
from meshkit_chaos.verdict.model import Verdict

RECORDS: Final = "records"
_RECOVERY_ATTEMPTS: Final = 300
_RECOVERY_INTERVAL_S: Final = 0.1


@dataclass(frozen=True, slots=True, kw_only=True)
class CommitOptions:
    """The command-line options that ``bisect`` and ``compare`` share."""

    file: Path
    environment: Path | None
    source: Path | None
    variables: dict[str, str]
    out: Path
    allow_commands: bool

    def repository(self) -> SourceRepository:
        return SourceRepository.discover(self.source or self.file.parent)

    def to_arguments(self) -> list[str]:
        """Return these options as command-line arguments, for a command that is shown to the user."""
        paths = {"--file": self.file, "--env": self.environment, "--source": self.source}
        named = [word for option, path in paths.items() if path not in (None, Path(SCENARIOS)) for word in (option, str(path))]
        variables = [f"--var={key}={value}" for key, value in self.variables.items()]
        return [*named, *variables, *(["--allow-commands"] if self.allow_commands else [])]


@dataclass(frozen=True, slots=True, kw_only=True)
class CommitRunner:
    """A runner that builds a commit and runs a scenario against that build.

    ``documents`` lists the scenario and environment files that the repository tracks, as paths from its root. Each commit
    upgrades from its own last release, or from that of ``release_of`` if that is set.
    """

    options: CommitOptions
    scenarios: ScenarioFile
    environment: EnvironmentDescription
    documents: tuple[Path, ...]
    builds: BuildCache
    release_of: Commit | None = None

    def check_permitted(self, scenarios: Sequence[Scenario]) -> None:
        """Raise CannotRun if a secret is missing, or if the user has not allowed a build or scenario command.

        Call this before building anything.
        """
        if not self.options.allow_commands:
            binaries = self.environment.binaries.values()
            reject_commands(
                [
                    CommandUse(f"environment {self.environment.name}, build of {binary.name}", binary.build)
                    for binary in binaries
                    if binary.build
                ]
            )
        if names := find_cordoning_scenarios(scenarios):
            raise CannotRun(
                f"{', '.join(names)} would cordon nodes, which bisect and compare do not allow",
                hint="test each build with `meshkit-chaos run --allow-cordon`",
            )
        with closing(DeployedRunTarget(self.environment, self.options.variables, RunObservers())) as run_target:
            run_target.authorize_commands(scenarios, allow=self.options.allow_commands)
            hide_secrets(run_target, scenarios)

    def describe_borrowed_files(self, commit: Commit) -> Iterator[str]:
        """Yield a note if newer files, other than the YAML files, were added to a commit to build it."""
        build, varied = self.builds.known[commit.id], self.builds.recipe.varied
        names = [one_line(path) for path in build.borrowed if not path.endswith(".yaml")]
        if names and (
            build.images or any(binary.build or Path(name).is_relative_to(binary.path) for name in names for binary in varied)
        ):
            yield f"{commit.short} lacks {format_list(names)}, so it was built with the newest version."

    def find_release(self, scenarios: Sequence[Scenario], commit: Commit) -> str:
        """Return the tag of a commit's last release, or an empty string if no scenario can upgrade from one."""
        if any(map(has_upgrade, scenarios)) and settings_of(self.environment, "old").release:
            with suppress(CannotRun):  # the runs report it
                return settings_of(with_release_before(self.environment, commit=commit, builds=self.builds), "old").release
        return ""

    def describe_releases(self, scenarios: Sequence[Scenario], old: Commit, new: Commit) -> Iterator[str]:
        """Yield a note on the releases from which two commits upgrade, if a scenario starts with the last release."""
        first, second = (one_line(self.find_release(scenarios, self.release_of or commit)) for commit in (old, new))
        if not (first and second):
            return
        if self.release_of:
            yield f"Builds after the release {first} upgrade from it, and any others upgrade from themselves."
        elif first == second:
            yield f"All builds upgrade from the release {first}."
        else:
            yield (
                f"{old.short} upgrades from the release {first}, and {new.short} from {second}, which may itself cause a "
                f"difference. To rule that out, run `compare` with `--release-of {old.short}`."
            )

    def run(
        self, scenario: Scenario, commit: Commit, *, aim: InjectionPoint, purpose: TrialPurpose, reader: Reader = lambda _: None
    ) -> CommitTrial:
        """Run a scenario once against a commit's build, record the run as usual, and return its result.

        ``aim`` holds the seed and the injection time, and ``purpose`` is why the bisect search or comparison needs the run.
        ``reader`` gets the run's journal. Raises CannotRun, EnvironmentDirty, and KeyboardInterrupt after a rollback.
        """
        clock, environment = SystemClock(), self.builds.with_binaries_of(self.environment, commit)
        release = partial(with_release_of, failing=self.release_of or commit, commit=commit, builds=self.builds)
        name, start_ns = ulid(clock), clock.monotonic_ns()
        out = self.options.out / RECORDS / name
        note_results_directory(out)
        request = RunRequest(
            target=TargetOptions(file=self.options.file),
            timing=Timing(seed=aim.seed, offset=Duration(aim.moment)),
            selection=Selection(patterns=(scenario.id,)),
            build=BuildUnderTest(labels={"commit": commit.id}),
        )
        observers = RunObservers(make_reader=lambda: reader)
        with (
            closing(DeployedRunTarget(environment, self.options.variables, observers, find_release=release)) as run_target,
            latch_signals() as signals,
        ):
            run_target.authorize_commands([scenario], allow=self.options.allow_commands)
            campaign = Campaign(
                request=request,
                scenarios=(structs.replace(scenario, repeats=Repeats()),),
                target=run_target,
                out=out,
                provenance=Provenance(
                    file=str(self.options.file),
                    file_digest=self.scenarios.digest,
                    environment_class=compute_environment_class(run_target.description),
                ),
                once=True,
            )
            verdict = run_campaign(campaign, clock).runs[0]
        _raise_if_stopped_early(out, verdict, signalled=bool(signals.received))
        return CommitTrial(
            id=name,
            commit=commit.id,
            aim=aim,
            purpose=purpose,
            results=extract_objective_results(verdict),
            machine=this_machine(),
            seconds=(clock.monotonic_ns() - start_ns) / 1e9,
            problem=one_line(run_target.redactor.text(explain_undecided(verdict))),
            started=not any(finding.id == "deployed" and finding.verdict == "not-run" for finding in verdict.findings),
            cause=one_line(run_target.redactor.text(explain_indirect_failure(verdict))),
        )


def this_machine() -> str:
    return os.uname().nodename


def describe_trial(trial: CommitTrial, objective: str = "") -> str:
    """Describe one run of a commit by the verdict and measured time of one objective, by default the first that failed."""
    results = [result for name, result in trial.results.items() if objective in ("", name)]
    if not results:
        return f"no verdict: {trial.problem}"
    result = max(results, key=lambda result: result.failed)
    return result.verdict + ("" if result.lo is None else f", {format_measured_time(result.lo, result.hi)}")


def _raise_if_stopped_early(out: Path, verdict: Verdict, *, signalled: bool) -> None:
    """Raise CannotRun, EnvironmentDirty or KeyboardInterrupt if the run in ``out`` was rejected or cut short."""
    if verdict.outcome == "not-run":  # rejected up front; a failed start-up may be due to one commit
        raise CannotRun(f"{verdict.scenario}: {verdict.findings[0].sentence}", hint="`meshkit-chaos plan` lists all reasons")
    last = read_invocation_log(out)[-1]
    reason = last.reason if isinstance(last, InvocationEnded) else ""
    if reason and verdict.environment == "dirty":
        raise EnvironmentDirty(f"the run in {out} left its environment dirty", hint=f"meshkit-chaos recover {out}")
    if reason and verdict.outcome == "crashed":
        raise CannotRun(
            f"the run in {out} stopped early: {reason}", hint="free some disk space, and run the same command again"
        )
    if reason or signalled:
        raise KeyboardInterrupt


@contextmanager
def open_commit_runner(
    options: CommitOptions, repository: SourceRepository, is_selected: ScenarioFilter | None = None, *, documents_of: Commit
) -> Iterator[CommitRunner]:
    """Provide a runner that builds commits and runs scenarios on them, for ``bisect`` and ``compare``.

    It uses the scenario and environment files as of the commit ``documents_of``. Tracked files, and the programs next to them,
    are read from a worktree of that commit. Untracked files are read from the checkout.
    """
    with ExitStack() as stack:
        stack.enter_context(interrupting())
        worktrees = stack.enter_context(open_worktrees(options.out, repository))
        for recent in sorted((options.out / RECORDS).glob("*"))[-MAX_JOBS:]:
            _recover_run(recent)
        root = stack.enter_context(worktrees.checked_out(documents_of, purpose="documents"))

        def then(path: Path) -> Path:
            return root / inside if (inside := repository.tracked_path(path, documents_of)) else path

        def now(path: Path) -> Path:
            return repository.root / path.relative_to(root) if path.is_relative_to(root) else path

        file = then(options.file)
        named = options.environment or named_environment_file(file, read_document(file))
        scenarios, environment, _ = load_scenarios_and_environment(file, named and then(now(named)), is_selected)
        if is_virtual(environment) or not is_deployed(environment):
            hint = "use --env to choose an environment that starts its members from `binaries:`"
            raise UsageError(
                f"environment {environment.name} (kind: {environment.kind}) cannot deploy the build of a commit", hint=hint
            )
        documents = (file, *map(Path, read_environment_sources(Path(environment.path))))
        for used in documents:
            if now(used).is_file() and read_document(now(used)) != read_document(used):
                logger.warning(f"using {used.name} from commit {documents_of.short}; the version in your checkout is different")
        folder = now(Path(environment.path)).parent
        environment = _with_secrets_from(folder, with_variables(environment, options.variables))
        _link_virtual_environments(folder, repository, root)
        recipe = derive_recipe(environment, repository, folder=folder, commit=documents_of)
        yield CommitRunner(
            options=options,
            scenarios=scenarios,
            environment=environment,
            documents=tuple(path.relative_to(root) for path in documents if path.is_relative_to(root)),
            builds=BuildCache(options.out / "builds", recipe, worktrees=worktrees, clock=SystemClock(), report=logger.info),
        )


def _link_virtual_environments(folder: Path, repository: SourceRepository, worktree: Path) -> None:
    """Make a path such as ``${environment.dir}/../.venv`` work in a worktree. Like any interpreter, it is in no commit."""
    if (inside := repository.relative_path(folder)) is None:
        return
    for marker in (file for path in (inside, *inside.parents) for file in (repository.root / path).glob("*/pyvenv.cfg")):
        with suppress(FileExistsError, FileNotFoundError):
            (worktree / marker.parent.relative_to(repository.root)).symlink_to(marker.parent)


def _with_secrets_from(folder: Path, environment: EnvironmentDescription) -> EnvironmentDescription:
    """Return the environment with its secret files resolved in ``folder``, because they are not part of any commit."""
    secrets = {
        name: structs.replace(source, file=str(folder.absolute() / source.file)) if source.file else source
        for name, source in environment.secrets.items()
    }
    return structs.replace(environment, secrets=secrets)


def _recover_run(out: Path) -> None:
    """Make sure that the run in ``out`` is rolled back, before an interrupted bisect or comparison resumes.

    The function waits for the run's watchdog process, or rolls the run back itself if the watchdog is dead too. Raises
    EnvironmentDirty if the run cannot be rolled back.
    """
    for _ in range(_RECOVERY_ATTEMPTS):
        if not (runs := find_runs_to_recover(out)):
            return
        with suppress(BlockingIOError, EnvironmentBusy):
            recovery = asyncio.run(
                undo_run(runs[0], SystemClock(), RecoveryOptions(writer="recover", reason="the search is resuming"))
            )
            if not recovery.left:
                return
            break
        time.sleep(_RECOVERY_INTERVAL_S)
    raise EnvironmentDirty(f"the run in {out} was killed and has not been rolled back", hint=f"meshkit-chaos recover {out}")
