"""The frozen values that describe past invocations, results and runs, and the interfaces for querying them.

The gate, the dashboard and the notifications read these values, never the tables. Times are nanoseconds since the epoch, and
durations are nanoseconds. Structs with only strings and numbers are hidden from the garbage collector (``gc=False``), because a
server holds tens of thousands of them and each scan would be a pause.
"""

import posixpath
from collections.abc import Sequence
from itertools import pairwise
from typing import Final, Protocol

from msgspec import Struct, structs

from meshkit_chaos.base.formatting import format_list
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.model import Repeats, Scenario
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.journal.executables import BinaryFacts, is_simulated
from meshkit_chaos.verdict.model import EnvironmentName, OutcomeName, VerdictName
from meshkit_chaos.verdict.tested_files import Content, FileList, Unconfirmed

DEFAULT_FILE: Final = "chaos-scenarios.yaml"


class PastObjective(Struct, frozen=True, kw_only=True, gc=False):
    """The outcome of one objective in one stored run, or another cause by which the run failed, such as a crash.

    ``verdict`` takes the run's broken assumptions, outcome and environment into account. ``lo`` and ``hi`` are the measured
    time as an interval, with its ``limit`` and ``resolution``. If only ``hi`` is None, the time is right-censored: more than
    ``lo``. If ``lo`` is None, no time was measured.
    """

    name: str
    verdict: VerdictName
    sentence: str
    indicator: str = ""
    informational: bool = False
    lo: int | None = None
    hi: int | None = None
    limit: int | None = None
    resolution: int | None = None


class RunDetails(Struct, frozen=True, kw_only=True, omit_defaults=True, gc=False):
    """The parts of a run's evaluation that the verdicts of its objectives do not show.

    ``checks``: the worst verdict of the checks that lower every objective's verdict, with its sentence in ``cause`` unless it
    is a pass. It is ``fail`` only in results that were stored before failed checks had ids of their own. ``missed``: the
    objectives and causes that failed by their own measurement. ``excused``: the objectives whose miss was excused. ``busy``:
    the machine was busy during the run. ``anomalies``: by objective, the number that its consistency check found, if any.
    """

    checks: VerdictName = "pass"
    cause: str = ""
    missed: tuple[str, ...] = ()
    excused: tuple[str, ...] = ()
    busy: bool = False
    anomalies: dict[str, int] = {}


class PastRun(Struct, frozen=True, kw_only=True):
    """One stored execution of one scenario.

    ``journal_digest`` verifies that the ULID ``run`` still refers to the same bytes. ``binaries``: the SHA-256 by member, as
    read at deployment. ``executables``: facts about the binaries that the environment declares, each once, by name. ``faults``:
    the kinds that took effect. ``invalidated``: the reason if a user marked the run as invalid. ``moment`` and ``spread``: the
    injection offset and window in ns; None if the injection came right after the baseline, or is unknown.
    """

    run: str
    number: int
    verdict: VerdictName
    outcome: OutcomeName
    environment: EnvironmentName
    started: int
    ended: int
    environment_class: str
    plan_digest: str
    journal_digest: str
    seed: int
    tool: str
    binaries: dict[str, str] = {}
    executables: tuple[BinaryFacts, ...] = ()
    faults: tuple[str, ...] = ()
    objectives: tuple[PastObjective, ...] = ()
    invalidated: str = ""
    moment: int | None = None
    spread: int | None = None
    details: RunDetails | None = None
    """None if an earlier version indexed the run."""

    @property
    def simulated(self) -> bool:
        """Whether the run's members were simulated, according to the digests of its binaries."""
        return is_simulated(self.binaries)


def rebase_path(path: str, start: str, other: str) -> str:
    """Convert a path from the directory ``start`` into one from ``other``. It is unchanged if either is unknown."""
    if not (path and start and other) or start == other or posixpath.isabs(path):
        return path
    return posixpath.relpath(posixpath.join(start, path), other)


class RunContext(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The options with which a scenario was started. All fields are empty if an earlier version indexed the result.

    ``options``: the options of ``run`` that a repetition needs. ``built_from``: the environment file, if the run used a native
    build of it. ``settings``: a digest of the plan without the binaries under test. ``ci_run``: the CI run's URL. ``shard``:
    the value of ``--shard``. ``tree``: git's hash of the commit's files, which outlives a squash or an amendment.
    ``out``: the results directory, only if the environment needs recovery. ``redeployed``: the options that repeat the run in
    a new environment, only if ``--env`` named one from ``env up``.
    """

    options: tuple[str, ...] = ()
    built_from: str = ""
    settings: str = ""
    ci_run: str = ""
    shard: str = ""
    tree: str = ""
    out: str = ""
    redeployed: RunContext | None = None
    directory: str = ""
    """The directory that the paths start from, as a path from the repository's root. Empty if it is unknown."""
    default_environment: str = ""
    """The environment file that was used without ``--env``, if it is known."""
    system: FileList = {}
    """The hashes of the system's ``settings``, ``files``, ``inputs`` and ``programs``. Empty if the run stored no list."""
    content: Content | None = None
    """The content of the labelled commit, if git knew that commit."""
    ci_attempt: int = 0
    """The attempt of the CI run, from 1. It is 0 outside CI, and in the results of earlier versions."""
    unconfirmed: Unconfirmed = ""
    """Why nothing shows that the system came from the labelled commit."""
    prebuilt: tuple[str, ...] = ()
    """The images and paths that are not known to come from the labelled commit."""
    checkout: str = ""
    """The commit whose binaries or files were deployed, if that is known to differ from the result's label."""
    edited: tuple[str, ...] = ()
    """The system's files that differed from the labelled commit."""
    edited_settings: tuple[str, ...] = ()
    """A part of those files that earlier releases listed separately."""
    edited_tests: tuple[str, ...] = ()
    """The scenario file, environment files and scripts that differed from the labelled commit."""
    outdated: bool = False
    """Whether ``checkout`` or ``edited`` describes an earlier ``env up``, and not the working directory."""
    unseeded_settings: str = ""
    """What ``settings`` would be with the seed 0, if that differs: the seed chooses jitter and the order of rolling faults."""

    @property
    def comparable_settings(self) -> str:
        """The digest of the settings that is equal for all seeds."""
        return self.unseeded_settings or self.settings

    def seen_from(self, directory: str) -> RunContext:
        """Return these ``run`` command-line options with their paths relative to another directory of the repository."""
        if not directory or self.directory in ("", directory):
            return self
        paths = (self.built_from, "" if self.names_running_environment else self.environment)
        moved = {path: rebase_path(path, self.directory, directory) for path in paths}
        return structs.replace(
            self.with_paths(moved).with_file(rebase_path(self.file, self.directory, directory)),
            directory=directory,
            default_environment=rebase_path(self.default_environment, self.directory, directory),
            redeployed=self.redeployed and structs.replace(self.redeployed, directory=self.directory).seen_from(directory),
        )

    @property
    def edited_files(self) -> tuple[str, ...]:
        """The files with uncommitted source or settings."""
        return *self.edited, *self.edited_settings

    @property
    def has_committed_system(self) -> bool:
        """Whether the system's files and settings were those of the labelled commit."""
        return not (self.edited_files or self.checkout)

    @property
    def is_experiment(self) -> bool:
        """Whether a developer ran other files than those of the labelled commit. A pipeline edits every commit alike."""
        return not (self.ci_run or self.ci_attempt) and bool(self.edited_files or self.checkout or self.edited_tests)

    def describe_experiment(self) -> str:
        """Return a short label for the files that are not the labelled commit's, or "" if this is no experiment."""
        if not self.is_experiment:
            return ""
        if self.checkout:
            return f"files of commit {self.checkout[:12]}"
        return "outdated environment" if self.outdated else "uncommitted changes"

    def describe_edits(self) -> str:
        """Return a phrase that names the edited files."""
        if self.outdated and self.edited and not self.checkout:
            return f"another version of {format_list(map(repr, self.edited))} in the running environment"
        return f"uncommitted changes in {format_list(map(repr, self.edited_files or self.edited_tests))}"

    @property
    def file(self) -> str:
        """The scenario file: the value of ``--file``, or the default name."""
        return self.options[1] if self.options[:1] == ("--file",) else DEFAULT_FILE

    @property
    def environment(self) -> str:
        """The value of ``--env``, or empty."""
        return dict(pairwise(self.options)).get("--env", "").removeprefix("./")

    @property
    def names_running_environment(self) -> bool:
        """Whether ``--env`` is an id from ``env up``. ``run`` treats a value with a slash or a dot as a path."""
        return bool(self.environment) and not {"/", "."} & set(self.environment)

    @property
    def variables(self) -> dict[str, str]:
        """The values of ``--var``, by name."""
        return dict(value.partition("=")[::2] for option, value in pairwise(self.options) if option == "--var")

    def with_variables(self, variables: dict[str, str]) -> RunContext:
        """Return these ``run`` command-line options with other ``--var`` options."""
        pairs = zip(("", *self.options), self.options, strict=False)
        others = (word for before, word in pairs if "--var" not in (before, word))
        added = (word for name, value in variables.items() for word in ("--var", f"{name}={value}"))
        return structs.replace(self, options=(*others, *added))

    def without_environment(self) -> RunContext:
        """Return these ``run`` command-line options without ``--env``."""
        pairs = zip(("", *self.options), self.options, strict=False)
        return structs.replace(self, options=tuple(word for before, word in pairs if "--env" not in (before, word)))

    def with_environment(self, path: str) -> RunContext:
        """Return these ``run`` command-line options with another ``--env`` file, from which any native build is made."""
        if self.environment == path:
            return self
        options = (*self.without_environment().options, "--env", path)
        return structs.replace(self, options=options, built_from=self.built_from and path)

    def with_paths(self, moved: dict[str, str]) -> RunContext:
        """Return these ``run`` command-line options with environment file paths replaced by their new paths in ``moved``."""
        pairs = zip(("", *self.options), self.options, strict=False)
        options = tuple(moved.get(word.removeprefix("./"), word) if before == "--env" else word for before, word in pairs)
        return structs.replace(self, options=options, built_from=moved.get(self.built_from, self.built_from))

    def with_file(self, file: str) -> RunContext:
        """Return these ``run`` command-line options with another scenario file. ``--file`` always comes first."""
        rest = self.options[2:] if self.options[:1] == ("--file",) else self.options
        return structs.replace(self, options=rest if file == DEFAULT_FILE else ("--file", file, *rest))


class PastScenario(Struct, frozen=True, kw_only=True):
    """The stored result of one scenario in one invocation, combined from its runs. Gate requirements apply to these.

    ``runs`` is empty if the scenario was announced but left no result, or was rejected; ``sentence`` explains which. ``flaky``:
    a pass that contains failures. ``environment_class`` is empty if no run recorded one. ``was``: the id that the scenario had
    before a rename, under which its earlier results are stored; otherwise empty.
    """

    invocation: str
    scenario: str
    title: str
    verdict: VerdictName
    sentence: str
    at: int
    subject: dict[str, str]
    environment: EnvironmentName
    environment_class: str
    flaky: bool = False
    severity: str = "medium"
    owner: str = ""
    modules: tuple[str, ...] = ()
    tags: tuple[str, ...] = ()
    objectives: dict[str, VerdictName] = {}
    runs: tuple[PastRun, ...] = ()
    was: str = ""
    context: RunContext = RunContext()

    @property
    def counts(self) -> bool:
        """Whether the result counts as evidence, because none of its runs was marked as invalid."""
        return not any(run.invalidated for run in self.runs)

    @property
    def is_experimental_pass(self) -> bool:
        """Whether a developer's other files passed, which shows nothing about the labelled commit."""
        return self.verdict == "pass" and self.context.is_experiment

    @property
    def simulated(self) -> bool:
        """Whether any run was simulated, which makes the result no evidence about a real build."""
        return any(run.simulated for run in self.runs)

    @property
    def watched(self) -> bool:
        """Whether the runs only observed the system: no fault took effect, and no time since a fault was measured.

        The oldest results do not list their faults, but a measured time shows that they had one.
        """
        timed = any(objective.lo is not None for run in self.runs for objective in run.objectives)
        return bool(self.runs) and not timed and not any(run.faults for run in self.runs)


class PastInvocation(Struct, frozen=True, kw_only=True):
    """One stored ``meshkit-chaos run`` command: its time, its build, its verdict and the scenarios it planned to run."""

    invocation: str
    at: int
    subject: dict[str, str]
    verdict: VerdictName
    environment: EnvironmentName
    sentence: str
    tool: str
    file_digest: str
    announced: tuple[str, ...]


class ResultCell(Struct, frozen=True, kw_only=True, gc=False):
    """A summary of one result, as one cell of an overview table.

    ``counts``: no run was marked as invalid. ``slowest``: the objective whose time was closest to its limit, or furthest over
    it, among the evaluated objectives and runs that share the result's verdict. ``lo``, ``hi`` and ``limit`` belong to that
    objective; if only ``hi`` is None, the time is more than ``lo``. ``runs``: the number of runs. ``simulated``: the system was
    simulated. ``window``: the widest injection window, in ns. ``watched``: no fault took effect.
    """

    invocation: str
    scenario: str
    at: int
    verdict: VerdictName
    environment: EnvironmentName
    environment_class: str
    flaky: bool
    counts: bool
    simulated: bool = False
    watched: bool = False
    is_experiment: bool = False
    is_loss: bool = False
    """Whether the time is a period of lost writes."""
    system: FileList = {}
    tree: str = ""
    """``system`` and ``tree`` are those of the result's ``RunContext``."""
    runs: int = 0
    window: int = 0
    slowest: str = ""
    lo: int | None = None
    hi: int | None = None
    limit: int | None = None


class DeployedExecutable(Struct, frozen=True, kw_only=True):
    """One executable that one invocation deployed. ``kind`` is the class of binary, detected from its bytes."""

    invocation: str
    at: int
    subject: dict[str, str]
    name: str
    digest: str
    size: int
    kind: str


class RecordedScenarios(Struct, frozen=True, kw_only=True):
    """The scenarios and environments, by scenario id, as one invocation ran them.

    ``file``: the scenario file as named on the command line. ``whole``: the invocation selected every scenario, so the file had
    no others. ``default_environment``: it ran without ``--env``, in the environment that the file named. For ``test``,
    ``repeat``, ``spread`` and ``directory``, see ``InvocationStarted``. For ``release_trees``, see ``VersionsIdentified``.
    """

    file: str
    scenarios: dict[str, Scenario]
    environments: dict[str, EnvironmentDescription] = {}
    whole: bool = False
    default_environment: bool = False
    test: FileList = {}
    directory: str = ""
    release_trees: dict[str, tuple[str, ...]] = {}
    repeat: int = 0
    spread: int = 0

    def without_options(self, scenario: str) -> Scenario:
        """Return a scenario without what ``--repeat`` and ``--spread`` added to it."""
        ran = self.scenarios[scenario]
        spread = Duration(0) if self.spread == ran.spread.ns else ran.spread
        return structs.replace(ran, repeats=Repeats() if self.repeat else ran.repeats, spread=spread)


class ResultQuery(Struct, frozen=True, kw_only=True):
    """A filter for scenario results. All conditions must hold, and an empty or None condition matches everything.

    ``subject``: labels that the result's subject must have. ``since`` (inclusive) and ``before`` (exclusive) limit ``at``.
    ``newest``: the maximum number of newest results per scenario. Results that were marked as invalid are left out unless
    ``invalidated`` is set.
    """

    scenarios: tuple[str, ...] = ()
    environment_class: str = ""
    subject: dict[str, str] = {}
    verdicts: tuple[VerdictName, ...] = ()
    since: int | None = None
    before: int | None = None
    newest: int | None = None
    invalidated: bool = False


InvocationResults = tuple[PastInvocation, tuple[PastScenario, ...]]
"""An invocation with its results."""


class HistoryReader(Protocol):
    """The read-only interface for querying a history's results and invocations."""

    def results(self, query: ResultQuery) -> tuple[PastScenario, ...]:
        """Return the scenario results that match a query, newest first, with their runs and objectives."""
        ...

    def known(self) -> tuple[PastScenario, ...]:
        """Return the newest result of every scenario, without runs, for its title, modules, tags and severity."""
        ...

    def invocations(self, *, since: int | None = None, before: int | None = None) -> tuple[PastInvocation, ...]:
        """Return the invocations that started in a time range, newest first."""
        ...

    def pruned_failures(self) -> tuple[PastScenario, ...]:
        """Return the failed results whose evidence was pruned, newest first."""
        ...


class OverviewReader(HistoryReader, Protocol):
    """A history reader with additional lightweight queries for pages that show many runs."""

    def newest(self, count: int, *, before: int | None = None) -> tuple[PastInvocation, ...]:
        """Return at most ``count`` invocations, newest first."""
        ...

    def invocation_times(self) -> tuple[int, ...]:
        """Return the start time of every invocation in ns, newest first."""
        ...

    def cells(self, invocations: Sequence[str]) -> tuple[ResultCell, ...]:
        """Return a short summary, for a cell of an overview table, of every scenario result of these invocations.

        The order is unspecified.
        """
        ...

    def executables(self, invocations: Sequence[str]) -> tuple[DeployedExecutable, ...]:
        """Return each executable that these invocations deployed, once per invocation, newest first."""
        ...

    def results_without_runs(self, invocation: str) -> tuple[PastScenario, ...]:
        """Return an invocation's scenario results in planned order, without their runs. Empty for an unknown invocation."""
        ...

    def invocation(self, name: str) -> InvocationResults | None:
        """Return one invocation with all its results, or None if it is unknown."""
        ...

    def invocation_of_run(self, run: str) -> str | None:
        """Return the id of the invocation that a run belongs to, or None if the run is unknown."""
        ...
