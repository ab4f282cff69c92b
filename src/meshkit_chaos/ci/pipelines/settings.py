"""The settings for generating CI pipelines, and their validation.

Values that would change the meaning of a pipeline file are rejected: CI expressions, line breaks, and paths outside the
repository.
"""

import re
from itertools import product
from math import ceil
from typing import Final

from msgspec import Struct, structs

from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.base.redaction.settings import CredentialFinder
from meshkit_chaos.environments.needs import Need, Privilege, privileges_of
from meshkit_chaos.scenario.project.loader import is_cron
from meshkit_chaos.scenario.project.settings import (
    DEFAULT_REMOTE,
    ProjectSettings,
    is_database,
    is_repository_path,
    is_runner_label,
    require_shared_storage,
)
from meshkit_chaos.slo import Duration

_VARIABLE: Final = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
_EXPRESSION: Final = re.compile(r"\$\{\{|\$\(|##vso|::")
_PYTHON_VERSION: Final = re.compile(r"[\w.<>=^~* -]+")


class PipelineSettings(Struct, frozen=True, kw_only=True):
    """What the templates need: the project, the options that only concern the platform, and facts about the repository.

    The fields from ``install`` to ``pages`` are options of ``pipelines init``, and ``command`` repeats them. They are not in
    the project file, because that file must not choose the trusted branch or allow commands.

    ``secrets`` are the variables that the channels read, except the platform's own token, and ``tickets`` is whether a channel
    uses that token. ``run_secrets`` are the variables that the environments of all clusters read.
    """

    project: ProjectSettings
    command: str

    install: tuple[str, ...] = ()
    install_secrets: tuple[str, ...] = ()
    login_secrets: tuple[str, ...] = ()
    oidc: bool = False
    python: str = "3.15"
    branch: str = "main"
    runs_on: tuple[str, ...] = ()
    history_runs_on: tuple[str, ...] = ()
    native: bool = False
    allow_commands: bool = False
    bisect: str = ""
    compare: str = ""
    recover_cron: str = "47 5 * * *"
    watch_cron: str = "47 8 * * *"
    pages: bool = False

    secrets: tuple[str, ...] = ()
    tickets: bool = False
    run_secrets: tuple[str, ...] = ()
    lfs: bool = False
    submodules: bool = False
    needs_tags: bool = False
    """Whether an environment upgrades from the last release, which is found in the git history."""
    has_running_system: bool = False
    """Whether the scenarios run on a system that they do not deploy."""
    privileges: frozenset[Privilege] = frozenset()
    """What the scenarios need in the nightly environments."""
    compare_privileges: frozenset[Privilege] = frozenset()
    needs: tuple[tuple[str, tuple[Need, ...]], ...] = ()
    """The needs behind these privileges, by environment. An empty name stands for those that the scenario files name."""
    tagged_needs: tuple[tuple[str, tuple[Need, ...]], ...] = ()
    """The same for only the scenarios that have the project's tags, if it has any."""

    @property
    def for_nightly(self) -> PipelineSettings:
        """The settings of the nightly jobs, which select scenarios by tag. An on-demand job can run any scenario."""
        if not self.tagged_needs:
            return self
        privileges = privileges_of(need for _, needs in self.tagged_needs for need in needs)
        return structs.replace(self, needs=self.tagged_needs, privileges=privileges)

    def places_without(self, privilege: Privilege) -> list[str]:
        """Return the project's clusters, or else its environments, whose scenarios do not need a privilege."""
        places = {one.id: one.environment for one in self.project.clusters} or {one: one for one in self.project.environments}
        without = {name for name, needs in self.needs if privilege not in privileges_of(needs)}
        return [place for place, name in places.items() if name in without]

    @property
    def logs_in(self) -> bool:
        """Whether the jobs that run scenarios for a branch run the user's login steps."""
        return bool(self.login_secrets or self.oidc)

    @property
    def has_own_runners(self) -> bool:
        """Whether a job may run scenarios on a machine that outlives it, whose settings it must not change."""
        return bool(self.runs_on) or any(cluster.runs_on for cluster in self.project.clusters)

    @property
    def run_minutes(self) -> int:
        """How long the scenarios of a nightly job may take. A series of passes ends within that time too."""
        return 120 if self.project.control else 60

    @property
    def on_demand_minutes(self) -> int:
        """The timeout of an on-demand job, which may do the work of all nightly jobs. Hosted runners allow six hours."""
        return 60 if self.project.clusters else min(60 * len(self.nightly_jobs), 360)

    @property
    def bisect_minutes(self) -> int:
        """The time budget for bisecting, rounded up to whole minutes."""
        return ceil(Duration.parse(self.bisect).seconds / 60)

    @property
    def secret_files(self) -> tuple[str, ...]:
        """The secret file variables of all clusters, without duplicates."""
        return tuple(dict.fromkeys(name for cluster in self.project.clusters for name in cluster.secret_files))

    @property
    def holds_secrets(self) -> bool:
        """Whether the jobs that run scenarios have secrets, and so must read the project file from the trusted branch."""
        return bool(self.run_secrets or self.project.clusters or self.logs_in)

    @property
    def nightly_jobs(self) -> tuple[dict[str, str], ...]:
        """The ``id``, ``environment`` and ``shard`` of each nightly job. A value that all jobs share is omitted."""
        total, environments = self.project.shards, self.project.environments
        shards = [{"shard": f"{number}/{total}"} for number in range(1, total + 1)] if total > 1 else [{}]
        places = [{"environment": name} for name in environments] if len(environments) > 1 else [{}]
        return tuple({"id": str(number), **place, **shard} for number, (place, shard) in enumerate(product(places, shards), 1))

    @property
    def history_in_git(self) -> bool:
        """Whether storing results needs write access to a repository."""
        return (self.project.history or DEFAULT_REMOTE).startswith("git:")

    @property
    def uses_s3(self) -> bool:
        """Whether the history or its artifacts are in S3."""
        return any(location.startswith("s3://") for location in (self.project.history, self.project.artifacts))

    @property
    def history_secrets(self) -> tuple[str, ...]:
        """The secret variables that the history needs, apart from the repository's token."""
        database = ("PGPASSWORD",) if is_database(self.project.history) else ()
        return (*database, *(("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY") if self.uses_s3 else ()))

    @property
    def history_variables(self) -> tuple[str, ...]:
        """The optional plain variables of the history. CHAOS_HISTORY replaces a git location."""
        if self.history_in_git:
            return ("CHAOS_HISTORY",)
        return ("AWS_REGION", "AWS_ENDPOINT", "AWS_ALLOW_HTTP") if self.uses_s3 else ()

    @property
    def pins_dependencies(self) -> bool:
        """Whether the install commands need the generated constraints, because they have no lock file of their own."""
        return not any("--require-hashes" in line for line in self.install)


def validate_settings(settings: PipelineSettings) -> PipelineSettings:
    """Return the settings unchanged, or raise UsageError for the first value that a pipeline file cannot use."""
    require_plain_paths("--branch", settings.branch)
    require_plain_paths("--compare", *filter(None, [settings.compare]))
    require_plain_paths("the environment", *settings.project.environments)
    for option, labels in (("--runs-on", settings.runs_on), ("--history-runs-on", settings.history_runs_on)):
        if invalid := [label for label in labels if not is_runner_label(label)]:
            raise UsageError(
                f"{option} {invalid[0]!r} cannot be used in a pipeline", hint="use only letters, digits, `_`, `-` and `.`"
            )
    secrets = (*settings.secrets, *settings.run_secrets, *settings.install_secrets, *settings.login_secrets)
    if invalid := [name for name in secrets if not _VARIABLE.fullmatch(name)]:
        raise UsageError(
            f"the secret {invalid[0]!r} is not a valid name for a pipeline variable", hint="use only letters, digits and `_`"
        )
    if invalid := [line for line in settings.install if _EXPRESSION.search(line) or not line.isprintable()]:
        raise UsageError(
            f"--install {invalid[0]!r} contains a CI expression",
            hint="use plain shell, with one line per --install option; for a secret, write $NAME and add --install-secret NAME",
        )
    if any(map(_has_literal_credential, settings.install)):
        raise UsageError(
            "--install contains a password or token, which would be committed with the pipelines",
            hint="write $NAME in its place, and add --install-secret NAME; remove a user name without a password from a URL",
        )
    if not _PYTHON_VERSION.fullmatch(settings.python):
        raise UsageError(f"--python {settings.python!r} is not a Python version", hint="for example, 3.15")
    for option, cron in (("--recover-cron", settings.recover_cron), ("--watch-cron", settings.watch_cron)):
        if not is_cron(cron) or not cron.isprintable():
            raise UsageError(f"{option} {cron!r} is not a cron expression with five fields", hint='for example, "47 5 * * *"')
    require_shared_storage(settings.project.history, settings.project.artifacts, source_branches=(settings.branch,))
    _check_bisect(settings)
    return settings


def _has_literal_credential(line: str) -> bool:
    """A shell variable or a path may stand in the position of a credential."""
    finder = CredentialFinder({})
    finder.text(line)
    return any("$" not in value and not value.startswith("/") for value in finder.found)


def require_plain_paths(option: str, *paths: str) -> None:
    """Raise UsageError if a path could leave the repository, or would need quoting in a pipeline."""
    for path in paths:
        if not is_repository_path(path):
            raise UsageError(
                f"{option} {path!r} is not a plain path inside the repository",
                hint="use only letters, digits, `_`, `-`, `.` and `/`",
            )


def _check_bisect(settings: PipelineSettings) -> None:
    """Raise UsageError if ``--bisect`` is not a positive duration, lacks ``--native``, or is used with clusters."""
    if not settings.bisect:
        return
    try:
        valid = settings.bisect_minutes > 0 and settings.bisect.isprintable()
    except ValueError:
        valid = False
    if not valid:
        raise UsageError(f"--bisect {settings.bisect!r} is not a valid duration", hint="use a duration such as 1h")
    if not settings.native or settings.project.clusters:
        raise UsageError(
            "--bisect builds and deploys each commit, so it requires --native and cannot be used with clusters",
            hint="add --native and use --env, or turn it off with --bisect=''",
        )
