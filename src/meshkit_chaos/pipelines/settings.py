"""The settings for generating CI pipelines, and their validation.

Values that would change the meaning of a pipeline file are rejected: CI expressions, line breaks, and paths outside the
repository.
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
MAX_SHARDS: Final = 64


class Cluster(Struct, frozen=True, kw_only=True):
    """One cluster, which gets its own job in the nightly pipeline.

    ``secrets`` are variables that contain a secret, and ``secret_files`` are variables that contain the path of a secret file.
    """

    id: str
    environment: str
    runs_on: tuple[str, ...] = ()
    secrets: tuple[str, ...] = ()
    secret_files: tuple[str, ...] = ()


class PipelineSettings(Struct, frozen=True, kw_only=True):
    """The options of ``pipelines init``.

    ``install`` has the shell lines that put ``meshkit-chaos`` on the PATH. If it is empty, the pipelines fail with
    instructions. ``runs_on`` has the runner labels on GitHub or one pool on Azure, and is empty for hosted runners.
    ``simulated`` is an environment that pull requests can run without starting anything. If it is empty, they only lint and
    test.

    ``spread`` is the injection window for scenarios without their own. ``control`` adds control runs to the nightly run.
    ``native`` builds the environments' binaries first, and runs exactly those. ``branch`` is the protected branch from which
    the gate reads its policy and overrides.

    ``routes`` is the routes file, or empty for no notifications. ``secrets`` are the variables that its channels read, except
    GitHub's own token, and ``tickets`` is whether a channel uses that token. ``run_secrets`` are the variables that the
    environments read. ``allow_commands`` lets the nightly, on-demand and recovery jobs execute the commands in the YAML files.

    ``pages`` deploys the dashboard to GitHub Pages, where others may read it. ``command`` is the command that regenerates the
    files. Each of ``clusters`` gets a job with its own runner and secrets, and ``environments`` and ``run_secrets`` then cover
    all clusters. ``bisect`` is how long a nightly run searches for the commit behind a new failure, and ``compare`` is the
    environment in which pull requests are compared with their base. Either is disabled if empty.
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
        """The time budget for bisecting, rounded up to whole minutes."""
        return ceil(Duration.parse(self.bisect).seconds / 60)

    @property
    def secret_files(self) -> tuple[str, ...]:
        """The secret file variables of all clusters, without duplicates."""
        return tuple(dict.fromkeys(name for cluster in self.clusters for name in cluster.secret_files))

    @property
    def parts(self) -> tuple[str, ...]:
        """The ``I/N`` value of ``run --shard`` for each shard."""
        return tuple(f"{number}/{self.shards}" for number in range(1, self.shards + 1))

    @property
    def documents(self) -> tuple[str, ...]:
        """The paths of all YAML files that the nightly run or the release gate reads. Environment ids are omitted."""
        environments = [name for name in self.environments if name.endswith((".yaml", ".yml"))]
        named = (self.file, self.tests, *environments, self.simulated, self.policy, self.routes)
        return tuple(dict.fromkeys(name for name in named if name))


def is_repository_path(text: str) -> bool:
    """Return whether the text is a plain relative path that stays inside the repository."""
    return _PATH.fullmatch(text) is not None and ".." not in text.split("/")


def is_runner_label(text: str) -> bool:
    """Return whether the text is valid as a CI runner label or pool name."""
    return _RUNNER.fullmatch(text) is not None


def _is_plain_duration(text: str) -> bool:
    """Return whether the text is a non-negative duration that is safe to write into a pipeline file."""
    try:
        return Duration.parse(text) >= Duration(0) and _WORD.fullmatch(text) is not None
    except ValueError:
        return False


def _check_bisect(settings: PipelineSettings) -> None:
    """Raise UsageError if ``--bisect`` is not a positive duration, lacks ``--native``, or is used with ``--matrix``."""
    if not settings.bisect:
        return
    if not _is_plain_duration(settings.bisect) or not settings.bisect_minutes:
        raise UsageError(f"--bisect {settings.bisect!r} is not a valid duration", hint="use a duration such as 1h")
    if not settings.native or settings.clusters:
        raise UsageError(
            "--bisect builds and deploys each commit, so it requires --native and cannot be used with --matrix",
            hint="add --native, and use --env instead of --matrix",
        )


def validate_settings(settings: PipelineSettings) -> PipelineSettings:
    """Return the settings unchanged, or raise UsageError for the first value that a pipeline file cannot use."""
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
        if not is_repository_path(path):
            raise UsageError(
                f"{option} {path!r} is not a plain path inside the repository",
                hint="use only letters, digits, `_`, `-`, `.` and `/`",
            )
    for option, pattern, values in (("--tag", _WORD, settings.tags), ("--runs-on", _RUNNER, settings.runs_on)):
        if invalid := [value for value in values if not pattern.fullmatch(value)]:
            raise UsageError(
                f"{option} {invalid[0]!r} cannot be used in a pipeline", hint="use only letters, digits, `_`, `-` and `.`"
            )
    if invalid := [name for name in (*settings.secrets, *settings.run_secrets) if not _VARIABLE.fullmatch(name)]:
        raise UsageError(
            f"the secret {invalid[0]!r} is not a valid name for a pipeline variable", hint="use only letters, digits and `_`"
        )
    if invalid := [line for line in settings.install if _EXPRESSION.search(line) or not line.isprintable()]:
        raise UsageError(
            f"--install {invalid[0]!r} contains a CI expression", hint="use plain shell, with one line per --install option"
        )
    if not _is_plain_duration(settings.spread):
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
    if not 1 <= settings.shards <= MAX_SHARDS:
        raise UsageError(f"--shards {settings.shards} is out of range", hint=f"use a number from 1 to {MAX_SHARDS}")
    _check_bisect(settings)
    return settings
