"""What a user decides about the pipelines that are written for them.

Takes plain values; gives frozen Settings. Refuses what would mean something else inside a definition: expressions of the CI,
line breaks, paths out of the repository. Pure.
"""

from __future__ import annotations

import re
from math import ceil
from typing import Final

from msgspec import Struct

from meshkit_chaos.errors import UsageError
from meshkit_chaos.slo import Duration

_PATH: Final = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.-]*(?:/[A-Za-z0-9_][A-Za-z0-9_.-]*)*")
_WORD: Final = re.compile(r"[A-Za-z0-9_.:*?\[\]-]+")
_RUNNER: Final = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_. -]*")
_VARIABLE: Final = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
_EXPRESSION: Final = re.compile(r"\$\{\{|\$\(|##vso|::")
MOST_SHARDS: Final = 64


class Cluster(Struct, frozen=True, kw_only=True):
    """One job of a night. ``secrets``: variables that hold a secret; ``secret_files``: those that name a file with one."""

    id: str
    environment: str
    runs_on: tuple[str, ...] = ()
    secrets: tuple[str, ...] = ()
    secret_files: tuple[str, ...] = ()


class PipelineSettings(Struct, frozen=True, kw_only=True):
    """What ``pipelines init`` is told.

    ``install``: lines of shell that put ``meshkit-chaos`` on the PATH; none: the definitions fail there and say what to write.
    ``runs_on``: where scenarios run: labels of a runner on GitHub, one pool on Azure; none: on a hosted machine.
    ``simulated``: an environment that a pull request can run without starting anything; empty: they only lint and test.
    ``spread``: the window in which runs strike, where a scenario has none of its own. ``control``: nights run all of it without
    its faults, too.
    ``native``: the environments name binaries, which are built first, and exactly those are run.
    ``branch``: the protected one, where the gate's policy and overrides are read.
    ``routes``: who is told what; empty: nobody is told. ``secrets``: the variables that its channels read, but for GitHub's own
    token; ``tickets``: whether one of them takes that. ``run_secrets``: the variables that environments read.
    ``allow_commands``: the nightly, on-demand and recovery jobs may execute the commands in the YAML files.
    ``pages``: the dashboard is deployed to GitHub Pages, where others may read it. ``command``: how to write the files again.
    ``clusters``: each has a job with its own runner and secrets; ``environments`` and ``run_secrets`` are those of them all.
    ``bisect``: how long a night searches for the commit after a first failure; ``compare``: the environment in which pull
    requests are compared with their base. Empty: that is not done.
    """

    file: str
    environments: tuple[str, ...]
    command: str
    install: tuple[str, ...] = ()
    runs_on: tuple[str, ...] = ()
    tests: str = "chaos-scenarios.test.yaml"
    tags: tuple[str, ...] = ()
    shards: int = 1
    simulated: str = ""
    native: bool = False
    policy: str = "chaos-gate.yaml"
    python: str = "3.13"
    spread: str = "10s"
    control: bool = False
    cron: str = "17 2 * * *"
    recover_cron: str = "47 5 * * *"
    branch: str = "main"
    routes: str = ""
    secrets: tuple[str, ...] = ()
    tickets: bool = False
    run_secrets: tuple[str, ...] = ()
    watch_cron: str = "47 8 * * *"
    allow_commands: bool = False
    pages: bool = False
    clusters: tuple[Cluster, ...] = ()
    bisect: str = ""
    compare: str = ""

    @property
    def bisect_minutes(self) -> int:
        return ceil(Duration.parse(self.bisect).seconds / 60)

    @property
    def secret_files(self) -> tuple[str, ...]:
        """Those of all clusters, each once."""
        return tuple(dict.fromkeys(name for one in self.clusters for name in one.secret_files))

    @property
    def parts(self) -> tuple[str, ...]:
        """Every shard as ``run --shard`` takes it."""
        return tuple(f"{number}/{self.shards}" for number in range(1, self.shards + 1))

    @property
    def documents(self) -> tuple[str, ...]:
        """What a change must not break: every document that a night or the gate reads. An environment may be an id."""
        environments = [name for name in self.environments if name.endswith((".yaml", ".yml"))]
        named = (self.file, self.tests, *environments, self.simulated, self.policy, self.routes)
        return tuple(dict.fromkeys(name for name in named if name))


def is_path(text: str) -> bool:
    """Whether it is a plain path inside the repository."""
    return _PATH.fullmatch(text) is not None and ".." not in text.split("/")


def is_runner(text: str) -> bool:
    """Whether it can be the label of a runner, or the name of a pool."""
    return _RUNNER.fullmatch(text) is not None


def _is_window(text: str) -> bool:
    try:
        return Duration.parse(text) >= Duration(0) and _WORD.fullmatch(text) is not None
    except ValueError:
        return False


def _check_bisect(settings: PipelineSettings) -> None:
    if not settings.bisect:
        return
    if not _is_window(settings.bisect) or not settings.bisect_minutes:
        raise UsageError(f"--bisect {settings.bisect!r} is not a valid duration", hint="use a duration such as 1h")
    if not settings.native or settings.clusters:
        raise UsageError(
            "--bisect builds and deploys each commit, so it requires --native and cannot be used with --matrix",
            hint="add --native, and use --env instead of --matrix",
        )


def checked(settings: PipelineSettings) -> PipelineSettings:
    """The settings as they are. Raises UsageError for the first that a definition cannot hold."""
    paths = {
        "--file": settings.file,
        "--tests": settings.tests,
        "--policy": settings.policy,
        "--branch": settings.branch,
        **({"--routes": settings.routes} if settings.routes else {}),
        **({"--simulated": settings.simulated} if settings.simulated else {}),
        **({"--compare": settings.compare} if settings.compare else {}),
    }
    for option, path in [*paths.items(), *(("--env", environment) for environment in settings.environments)]:
        if not is_path(path):
            raise UsageError(
                f"{option} {path!r} is not a plain path inside the repository",
                hint="use only letters, digits, `_`, `-`, `.` and `/`",
            )
    for option, pattern, values in (("--tag", _WORD, settings.tags), ("--runs-on", _RUNNER, settings.runs_on)):
        if wrong := [value for value in values if not pattern.fullmatch(value)]:
            raise UsageError(
                f"{option} {wrong[0]!r} cannot be used in a pipeline", hint="use only letters, digits, `_`, `-` and `.`"
            )
    if wrong := [name for name in (*settings.secrets, *settings.run_secrets) if not _VARIABLE.fullmatch(name)]:
        raise UsageError(
            f"the secret {wrong[0]!r} is not a valid name for a pipeline variable", hint="use only letters, digits and `_`"
        )
    if wrong := [line for line in settings.install if _EXPRESSION.search(line) or not line.isprintable()]:
        raise UsageError(
            f"--install {wrong[0]!r} contains a CI expression", hint="use plain shell, with one line per --install option"
        )
    if not _is_window(settings.spread):
        raise UsageError(
            f"--spread {settings.spread!r} is not a valid duration", hint="use a duration such as 10s, or 0s for no window"
        )
    if not settings.environments:
        raise UsageError("no environment was specified", hint="add --env FILE for each environment, or use --matrix")
    if settings.clusters and settings.shards > 1:
        raise UsageError(
            "--shards would let several jobs inject faults into one cluster at the same time",
            hint="do not combine --shards with --matrix",
        )
    if not 1 <= settings.shards <= MOST_SHARDS:
        raise UsageError(f"--shards {settings.shards} is out of range", hint=f"use a number from 1 to {MOST_SHARDS}")
    _check_bisect(settings)
    return settings
