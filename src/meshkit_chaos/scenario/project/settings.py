"""The settings of a project, and the rules for the values that end up in pipeline files."""

import re
from pathlib import Path
from typing import Final, Literal

from msgspec import Struct

from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.scenario.input_files import OVERRIDES, POLICY, ROUTES, SCENARIOS, TESTS
from meshkit_chaos.slo import Duration

PROJECT_FILE: Final = "chaos-project.yaml"
DEFAULT_REMOTE: Final = "git:origin#chaos-history"
MAX_SHARDS: Final = 64
MAX_JOBS: Final = 64
Jobs = int | Literal["auto"]
"""How many runs may be in progress at once."""
_PATH: Final = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.-]*(?:/[A-Za-z0-9_][A-Za-z0-9_.-]*)*")
_RUNNER: Final = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_. -]*")


class Cluster(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One cluster, which gets its own job in the nightly pipeline.

    ``secrets`` are variables that contain a secret, and ``secret_files`` are variables that contain the path of a secret file.
    """

    id: str
    environment: str
    runs_on: tuple[str, ...] = ()
    secrets: tuple[str, ...] = ()
    secret_files: tuple[str, ...] = ()


class ReleaseJob(Struct, frozen=True, kw_only=True):
    """A CI job that publishes a release: its pipeline file, and its id in that file."""

    file: str
    job: str


class ProjectSettings(Struct, frozen=True, kw_only=True):
    """The content of a project file. ``scenario/project/schema.py`` describes the fields.

    Paths are relative to ``folder``, which is relative to the working directory. ``found`` is false if there is no file.
    """

    found: bool = False
    folder: Path = Path()
    name: str = ""
    scenarios: tuple[str, ...] = (SCENARIOS,)
    tests: tuple[str, ...] = ()
    environments: tuple[str, ...] = ()
    clusters: tuple[Cluster, ...] = ()
    history: str = ""
    artifacts: str = ""
    keep_bundles: Duration | None = None
    policy: str = ""
    routes: str = ""
    branches: tuple[str, ...] = ()
    schedule: str = "17 2 * * *"
    tags: tuple[str, ...] = ()
    shards: int = 1
    jobs: Jobs = 1
    spread: Duration = Duration.parse("10s")
    control: bool = False
    simulated: str = ""
    inputs: tuple[str, ...] = ()
    test_inputs: tuple[str, ...] = ()
    stamps: tuple[str, ...] = ()
    third_party: tuple[str, ...] = ()
    built_from_commit: tuple[str, ...] = ()
    deployed: bool = False
    release_jobs: tuple[ReleaseJob, ...] | None = None
    """None if the key is missing. An empty tuple states that no job releases."""

    @property
    def scenario_file(self) -> Path:
        """The default of ``--file``. Suggested commands omit the standard name, so that name takes precedence."""
        return self.folder / (SCENARIOS if SCENARIOS in self.scenarios else self.scenarios[0])

    @property
    def test_files(self) -> tuple[Path, ...]:
        """The listed test files, or else the standard one."""
        return tuple(self.folder / name for name in self.tests or (TESTS,))

    @property
    def policy_file(self) -> Path:
        """The gate policy."""
        return self.folder / (self.policy or POLICY)

    @property
    def overrides_file(self) -> Path:
        """The overrides, which are always next to the project file."""
        return self.folder / OVERRIDES

    @property
    def routes_file(self) -> Path:
        """The notification routes."""
        return self.folder / (self.routes or ROUTES)

    @property
    def all_environments(self) -> tuple[str, ...]:
        """The listed environments and those of the clusters, as files or ids."""
        return tuple(dict.fromkeys((*self.environments, *(cluster.environment for cluster in self.clusters))))

    @property
    def listed_files(self) -> tuple[Path, ...]:
        """Every file that the project names."""
        environments = filter(is_file_name, self.all_environments)
        named = (*self.scenarios, *self.tests, *environments, self.simulated, self.policy, self.routes)
        return tuple(dict.fromkeys(self.folder / name for name in named if name))

    def resolve_location(self, location: str) -> str:
        """Return the location of a history or its artifacts as seen from the working directory."""
        for scheme in ("sqlite:///", "git:"):
            path = location.removeprefix(scheme)
            if path != location and (scheme != "git:" or path.startswith(".")):
                return location if self.folder == Path() else f"{scheme}{self.folder / path}"
        return location if ":" in location or not location else str(self.folder / location)


def parse_jobs(value: object) -> Jobs:
    """Parse ``--jobs``, or the key ``jobs``. Raises ValueError."""
    if value == "auto":
        return "auto"
    if not (str(value).isdecimal() and 1 <= int(str(value)) <= MAX_JOBS):
        raise ValueError(f"expected `auto` or a number from 1 to {MAX_JOBS}, got {value!r}")
    return int(str(value))


def is_remote(location: str) -> bool:
    """Return whether a history location is used through ``history push`` and ``pull``, and not directly."""
    return location.startswith(("git:", "s3://"))


def is_database(location: str) -> bool:
    return location.startswith(("postgresql://", "postgres://"))


def is_file_name(environment: str) -> bool:
    return bool(set("./") & set(environment))


def is_repository_path(text: str) -> bool:
    """Return whether the text is a plain relative path that stays inside the repository."""
    return _PATH.fullmatch(text) is not None and ".." not in text.split("/")


def is_runner_label(text: str) -> bool:
    """Return whether the text is valid as a CI runner label or pool name."""
    return _RUNNER.fullmatch(text) is not None


def require_shared_storage(history: str, artifacts: str, *, source_branches: tuple[str, ...]) -> None:
    """Raise UsageError if results that a CI job stores in this history would be lost when the job ends.

    A branch of the source code is rejected too.
    """
    if history in (f"git:origin#{branch}" for branch in source_branches):
        raise UsageError(f"{history} is a branch of your source code", hint=f"use a separate branch, such as {DEFAULT_REMOTE}")
    if is_database(history) and not artifacts:
        raise UsageError(
            "a history in PostgreSQL needs a separate location for the raw data of runs",
            hint=f"set `artifacts: s3://bucket/prefix` in {PROJECT_FILE}, or pass --artifacts to `pipelines init`",
        )
    for location in filter(None, (history, artifacts)):
        if not (is_remote(location) or is_database(location) or location.removeprefix("sqlite:///").startswith("/")):
            raise UsageError(
                f"{location} is inside the checkout, so CI jobs would lose the results that they store there",
                hint=f"use {DEFAULT_REMOTE}, s3://bucket/prefix, postgresql://… or the absolute path of a shared directory",
            )
