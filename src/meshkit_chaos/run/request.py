"""The request for a run of scenarios. The command line, CI jobs, the API and bisect all describe their runs with it."""

import os
import re
import secrets
from collections.abc import Iterator, Mapping
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Final

from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.base.formatting import format_count
from meshkit_chaos.environments.tested_files.checkout import Retest
from meshkit_chaos.history.opening import DEFAULT_HISTORY
from meshkit_chaos.plan.injection_offset import seed_of_night
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.scenario.project.settings import Jobs
from meshkit_chaos.slo import Duration

# Split the selected scenarios among parallel CI jobs. ``I/N`` is the I-th of N shards.
#
# A shard has every N-th scenario in file order, starting with the I-th. Each scenario is therefore in exactly one shard, and
# shard sizes differ by at most one. More shards than scenarios are rejected, because an empty shard evaluates nothing and must
# neither fail the nightly run nor count as evidence.

_SHARD_PATTERN: Final = re.compile(r"([1-9]\d{0,3})/([1-9]\d{0,3})")


@dataclass(frozen=True, slots=True)
class Shard:
    """One of several equal parts of the selected scenarios, for one CI job. ``number`` counts from 1."""

    number: int
    total: int

    @classmethod
    def parse(cls, text: str) -> Shard:
        """Parse ``I/N``. Raises UsageError if the text is invalid."""
        found = _SHARD_PATTERN.fullmatch(text)
        if found is None or int(found[1]) > int(found[2]):
            raise UsageError(
                f"--shard {text!r} is invalid; expected I/N, with I from 1 to N",
                hint="for example, --shard 1/2 in one job and --shard 2/2 in the other",
            )
        return cls(int(found[1]), int(found[2]))

    def __str__(self) -> str:
        return f"{self.number}/{self.total}"

    def part(self, scenarios: tuple[Scenario, ...]) -> tuple[Scenario, ...]:
        """Return the scenarios that belong to this shard. Raises UsageError if there are fewer scenarios than shards."""
        if self.total > len(scenarios):
            raise UsageError(
                f"--shard {self}: only {format_count(len(scenarios), 'scenario')} selected, so a shard would be empty",
                hint=f"split the scenarios into at most {format_count(len(scenarios), 'shard')}, and use the same total "
                "in every "
                "CI job",
            )
        return scenarios[self.number - 1 :: self.total]


ZERO_DURATION: Final = Duration(0)
MAX_SEED: Final = 2**63 - 1
MAX_REPEAT: Final = 100

KnownFailures = Mapping[str, tuple[str, ...]]


@dataclass(frozen=True, slots=True, kw_only=True)
class Permissions:
    """What the operator allows. A file alone never grants any of these."""

    commands: bool = False
    writes: bool = False
    upgrade: bool = False
    cordon: bool = False
    load: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Locking:
    """How long to wait for an environment that is in use, and the lease in ``history`` that machines share."""

    wait: Duration = ZERO_DURATION
    history: str = DEFAULT_HISTORY
    lease: str | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class TargetOptions:
    """The scenario file, and the environment to run it in."""

    file: Path
    environment: str | None = None
    """An environment file, or the id of a running environment. By default, the one that the scenario file names."""
    variables: dict[str, str] = field(default_factory=dict)
    built: Path | None = None
    """The output directory of ``native build``."""
    allow: Permissions = Permissions()
    locking: Locking = Locking()

    def to_arguments(self) -> Iterator[str]:
        """Yield the command-line arguments that select the same environment again."""
        variables = [f"{name}={value}" for name, value in self.variables.items()]
        environment = self.environment and portable_path(self.environment)
        for option, values in (("--env", [environment]), ("--var", variables), ("--lease", [self.locking.lease])):
            yield from (word for value in values if value for word in (option, value))
        yield from (f"--allow-{name}" for name, is_allowed in asdict(self.allow).items() if is_allowed)


@dataclass(frozen=True, slots=True, kw_only=True)
class Selection:
    """Which scenarios of the file to run. ``patterns`` are ids or globs. An empty selection means all."""

    patterns: tuple[str, ...] = ()
    tags: tuple[str, ...] = ()
    shard: Shard | None = None

    def describe(self) -> tuple[str, ...]:
        """Return the selection in the form that the invocation log records."""
        return (*self.patterns, *(f"tag:{tag}" for tag in self.tags), *([f"shard:{self.shard}"] if self.shard else []))


@dataclass(frozen=True, slots=True, kw_only=True)
class Timing:
    """How often each scenario runs, and when its first fault is injected."""

    seed: int
    repeat: int | None = None
    retries: int | None = None
    """How many undecided runs are replaced. The default depends on whether each run deploys its own environment."""
    spread: Duration = ZERO_DURATION
    """The window of injection offsets, for scenarios that define none."""
    offset: Duration | None = None
    """The injection offset of every run, instead of a random one."""
    control: bool = False
    """Whether each run is repeated without its faults."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BuildUnderTest:
    """The labels that identify the build in the results, such as its commit."""

    labels: dict[str, str] = field(default_factory=dict)
    deployed: bool | None = None
    """True if the user states that the system is the labelled commit's, and false if a CI job merely detected the label."""
    retest: Retest | None = None
    """The gate's plan for testing a given commit instead of the checkout."""
    is_from_ci_job: bool = False
    """Whether ``ci run`` made the request, perhaps on a CI system that sets no known variable."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RunRequest:
    """Everything that a caller decides about a run. ``run_scenarios`` carries it out."""

    target: TargetOptions
    timing: Timing
    selection: Selection = Selection()
    build: BuildUnderTest = field(default_factory=BuildUnderTest)
    known_failures: KnownFailures = field(default_factory=dict)
    """The objectives that the gate's policy expects to fail, by scenario. They neither end nor cause retries."""
    out: Path | None = None
    jobs: Jobs = 1

    def to_arguments(self) -> Iterator[str]:
        """Yield the arguments of ``meshkit-chaos run`` with which a user can repeat this request. A retest is left out."""
        selection, timing = self.selection, self.timing
        values: list[tuple[str, object]] = [
            ("file", self.target.file),
            ("built", self.target.built),
            ("out", self.out),
            *(("subject", f"{key}={value}") for key, value in self.build.labels.items()),
            *(("tag", tag) for tag in selection.tags),
            ("shard", selection.shard),
            ("jobs", None if self.jobs == 1 else self.jobs),
            *((name, getattr(timing, name)) for name in ("seed", "repeat", "retries", "spread", "offset")),
        ]
        yield from (f"--{name}={value}" for name, value in values if value is not None)
        yield from self.target.to_arguments()
        if timing.control:
            yield "--control"
        if self.build.deployed is not None:
            yield "--deployed" if self.build.deployed else "--detected"
        yield from selection.patterns


def choose_seed(seed: int | None, night: int | None) -> int:
    """Return the random seed for a run: ``seed``, one derived from the nightly run's number ``night``, or a new one.

    Raises UsageError if both ``seed`` and ``night`` are given.
    """
    if night is None:
        return secrets.randbelow(10**6) if seed is None else seed
    if seed is not None:
        raise UsageError("--seed and --night cannot be used together, because both set the seed", hint="remove one of them")
    return seed_of_night(night)


def portable_path(path: str) -> str:
    """Return the path of a file below the working directory as a relative one, and any other value unchanged.

    The history groups results by these paths, and suggested commands repeat them in other checkouts.
    """
    file = Path(path)
    if not (file.is_absolute() or os.pardir in file.parts) or not file.is_file():
        return path
    try:
        return str(file.parent.resolve().relative_to(Path.cwd()) / file.name)
    except ValueError, OSError:  # the file is elsewhere, or the working directory was deleted
        return path
