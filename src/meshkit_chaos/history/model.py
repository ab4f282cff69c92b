"""What history knows of earlier runs, as frozen values, and the questions that may be asked of it.

Values only: the gate, the dashboard and the messages read these and no table. Instants are wall-clock nanoseconds since the
epoch, durations nanoseconds. What holds only texts and numbers is not looked at by the garbage collector (``gc=False``): a
server keeps ten thousands of them, and each look would be a pause.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise
from typing import Final, Protocol

from msgspec import Struct, structs

from meshkit_chaos.journal.binaries import BinaryFacts, simulated
from meshkit_chaos.judge.verdict import EnvironmentName, OutcomeName, VerdictName
from meshkit_chaos.scenario.environment import EnvironmentDescription
from meshkit_chaos.scenario.model import Scenario

DEFAULT_FILE: Final = "chaos-scenarios.yaml"


class PastObjective(Struct, frozen=True, kw_only=True, gc=False):
    """One objective of one run. ``verdict`` counts the run's broken assumptions, outcome and environment in.

    ``lo``, ``hi``: the time as an interval; ``hi`` None with ``lo`` given: right-censored, "more than lo"; ``lo`` None: no time
    was measured. ``limit`` and ``resolution`` go with it.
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


class PastRun(Struct, frozen=True, kw_only=True):
    """One execution of one scenario. ``journal_digest`` is the check that ``run`` (a ULID) still means the same bytes.

    ``binaries``: SHA-256 by member, as read at deploy; ``executables``: what was found out about those that the environment
    describes, each once, by name. ``faults``: the kinds that were seen to bite. ``invalidated``: why people said that it does
    not count; empty if it does. ``moment``, ``spread``: when it struck, in a window of which length (ns); None: right after the
    baseline, or not known.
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

    @property
    def simulated(self) -> bool:
        """Whether no real member ran, as the digests of its binaries tell."""
        return simulated(self.binaries)


class RunContext(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """How a scenario was started. Everything is empty if an earlier version indexed the result.

    ``options``: those options of ``run`` that a repetition needs. ``built_from``: the environment file, if the run used a
    native build of it. ``settings``: a digest of the plan without the binaries under test. ``ci_run``: the CI run's address.
    ``shard``: the value of ``--shard``.
    """

    options: tuple[str, ...] = ()
    built_from: str = ""
    settings: str = ""
    ci_run: str = ""
    shard: str = ""

    @property
    def file(self) -> str:
        return self.options[1] if self.options[:1] == ("--file",) else DEFAULT_FILE

    @property
    def environment(self) -> str:
        """The value of ``--env``, or empty."""
        return dict(pairwise(self.options)).get("--env", "").removeprefix("./")

    def without_values(self) -> RunContext:
        """For another build. A variable may name the binary under test, so the user must fill in its value."""
        pairs = zip(("", *self.options), self.options, strict=False)
        options = (f"{word.partition('=')[0]}=…" if before == "--var" else word for before, word in pairs)
        return structs.replace(self, options=tuple(options))

    def without_environment(self) -> RunContext:
        pairs = zip(("", *self.options), self.options, strict=False)
        return structs.replace(self, options=tuple(word for before, word in pairs if "--env" not in (before, word)))

    def with_paths(self, moved: dict[str, str]) -> RunContext:
        """The same after the environment files in ``moved`` got new paths."""
        pairs = zip(("", *self.options), self.options, strict=False)
        options = tuple(moved.get(word.removeprefix("./"), word) if before == "--env" else word for before, word in pairs)
        return structs.replace(self, options=options, built_from=moved.get(self.built_from, self.built_from))

    def with_file(self, file: str) -> RunContext:
        """The same with another scenario file. ``--file`` always comes first."""
        rest = self.options[2:] if self.options[:1] == ("--file",) else self.options
        return structs.replace(self, options=rest if file == DEFAULT_FILE else ("--file", file, *rest))


class PastScenario(Struct, frozen=True, kw_only=True):
    """One scenario in one invocation, as its repeat plan joined its runs: the unit that a gate asks for.

    ``runs`` empty: it was announced and left no result, or was refused (``sentence`` says which). ``flaky``: a pass that
    contains failures. ``environment_class`` is empty where no run tells it. ``was``: the id that the scenario had before it was
    renamed, under which its earlier results are; empty where it never was.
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
        """Whether no run of it was marked invalid by people."""
        return not any(run.invalidated for run in self.runs)

    @property
    def simulated(self) -> bool:
        """Whether a run of it was simulated: then it says nothing of a build."""
        return any(run.simulated for run in self.runs)

    @property
    def watched(self) -> bool:
        """Whether nothing was done to the mesh: no fault bit, and no time was measured, which counts from a fault.

        The oldest results don't tell their faults; the times that they measured do.
        """
        timed = any(objective.lo is not None for run in self.runs for objective in run.objectives)
        return bool(self.runs) and not timed and not any(run.faults for run in self.runs)


class PastInvocation(Struct, frozen=True, kw_only=True):
    """One ``meshkit-chaos run``: when, of what, and which scenarios it announced."""

    invocation: str
    at: int
    subject: dict[str, str]
    verdict: VerdictName
    environment: EnvironmentName
    sentence: str
    tool: str
    file_digest: str
    announced: tuple[str, ...]


class Outline(Struct, frozen=True, kw_only=True):
    """A result as retention looks at it: which scenario where, and whether it was good and counts."""

    invocation: str
    scenario: str
    environment_class: str
    verdict: VerdictName
    counts: bool


class Cell(Struct, frozen=True, kw_only=True, gc=False):
    """One result as a table of many shows it. ``counts``: no run of it was marked invalid by people.

    ``lo``, ``hi``, ``limit``: of the objective ``slowest``: among the judged ones with the result's own verdict in runs with
    that verdict, the one whose time was nearest to its limit or furthest over it; ``hi`` None with ``lo`` given: "more than
    lo". ``runs``: how many there were. ``simulated``: on no real mesh. ``window``: the widest in which one struck, in ns.
    ``watched``: nothing was done to the mesh.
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
    runs: int = 0
    window: int = 0
    slowest: str = ""
    lo: int | None = None
    hi: int | None = None
    limit: int | None = None


class Built(Struct, frozen=True, kw_only=True):
    """One executable as one invocation deployed it. ``kind``: what its bytes show it to be."""

    invocation: str
    at: int
    subject: dict[str, str]
    name: str
    digest: str
    size: int
    kind: str


class Recorded(Struct, frozen=True, kw_only=True):
    """Scenarios as an invocation ran them, by id, and where; ``file``: the document as the command line named it.

    ``whole``: it was to run every scenario of the document, so those that it did not announce were not in there.
    ``default_environment``: it ran without ``--env``, in the environment that the document named.
    """

    file: str
    scenarios: dict[str, Scenario]
    environments: dict[str, EnvironmentDescription] = {}
    whole: bool = False
    default_environment: bool = False


class Ask(Struct, frozen=True, kw_only=True):
    """Which scenario results: all conditions hold at once; an empty or None one does not narrow.

    ``subject``: these pairs stand in the result's subject. ``since`` inclusive, ``before`` exclusive, by ``at``. ``newest``: at
    most so many of each scenario, the newest. Results that people invalidated are left out unless ``invalidated``.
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
    """What others may ask of history."""

    def results(self, ask: Ask) -> tuple[PastScenario, ...]:
        """Newest first, each whole: its runs in their order, with their objectives."""
        ...

    def known(self) -> tuple[PastScenario, ...]:
        """The newest result of every scenario there ever was, without its runs: for its title, modules, tags, severity."""
        ...

    def invocations(self, *, since: int | None = None, before: int | None = None) -> tuple[PastInvocation, ...]:
        """Newest first."""
        ...

    def pruned_failures(self) -> tuple[PastScenario, ...]:
        """What is left of failures whose records were thrown away, newest first."""
        ...


class OverviewReader(HistoryReader, Protocol):
    """What a page over many runs asks besides: each answer is as small as what is shown."""

    def newest(self, count: int, *, before: int | None = None) -> tuple[PastInvocation, ...]:
        """At most ``count`` invocations, the newest first."""
        ...

    def instants(self) -> tuple[int, ...]:
        """When each invocation there is began, the newest first."""
        ...

    def cells(self, invocations: Sequence[str]) -> tuple[Cell, ...]:
        """Every result of these invocations, in no order."""
        ...

    def built(self, invocations: Sequence[str]) -> tuple[Built, ...]:
        """Every executable that these invocations deployed, each once, the newest invocation first."""
        ...

    def heads(self, invocation: str) -> tuple[PastScenario, ...]:
        """Its results without their runs, in the order in which they were announced; empty where it is not known."""
        ...

    def invocation(self, name: str) -> InvocationResults | None:
        """One invocation with all its results; None where it is not known."""
        ...

    def invocation_of_run(self, run: str) -> str | None:
        """The invocation that a run belongs to; None where it is not known."""
        ...
