"""Parse and lint the project file."""

import posixpath
import re
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from cronsim import CronSim, CronSimError
from msgspec import structs

from meshkit_chaos.scenario.project.clusters import build_cluster, lint_clusters
from meshkit_chaos.scenario.project.schema import ProjectText
from meshkit_chaos.scenario.project.settings import ProjectSettings, ReleaseJob, is_database, is_remote
from meshkit_chaos.scenario.yaml.bindings import build_value
from meshkit_chaos.scenario.yaml.parser import parse_yaml
from meshkit_chaos.scenario.yaml.problems import Location, ProblemCollector
from meshkit_chaos.scenario.yaml.validation import (
    LoadResult,
    make_load_result,
    merge_with_yaml_problems,
    validate_against_model,
)

_PATH_LISTS: Final = ("scenarios", "tests", "environments")
_PATHS: Final = ("policy", "routes", "simulated")
_PASSWORD: Final = re.compile(r"://[^/:@\s]*:\S*@|[?&]password=")


def load_project(data: bytes, *, path: str) -> LoadResult[ProjectSettings]:
    """Return the settings in a project file, or all of its problems."""
    composed = parse_yaml(data, path=path)
    if composed.root is None:
        return make_load_result(None, composed.problems)
    text, problems = validate_against_model(ProjectText, composed.root.data, root=composed.root, path=path)
    findings = ProblemCollector(path, composed.root)
    project = None
    if text is not None:
        clusters = tuple(map(build_cluster, text.clusters or ()))
        project = build_value(ProjectSettings, text, found=True, folder=Path(path).parent, clusters=clusters)
        if text.release_jobs is not None:
            jobs = tuple(ReleaseJob(file=entry.file, job=entry.job) for entry in text.release_jobs)
            project = structs.replace(project, release_jobs=jobs)
        at = Location(findings, ())
        lint_clusters(text.clusters or [], at=at.child("clusters"))
        _lint_jobs(project, at=at)
        _lint_history(project, at=at)
        lint_cron(project.schedule, at=at.child("schedule"))
        project = _normalise_paths(project, at=at)
    return make_load_result(project, merge_with_yaml_problems(composed, (*problems, *findings.problems)))


def is_cron(text: str) -> bool:
    """Return whether the text is a cron expression with five fields."""
    try:
        CronSim(text, datetime(2026, 1, 1, tzinfo=UTC))
    except CronSimError:
        return False
    return len(text.split()) == 5


def lint_cron(text: str, *, at: Location) -> None:
    if not is_cron(text):
        at.report("MC302", f"{text!r} is not a valid cron expression; expected five fields", hint='for example, "0 2 * * *"')


def _normalise_paths(project: ProjectSettings, *, at: Location) -> ProjectSettings:
    """Return the settings with one spelling for each path, and report paths that leave the project's directory."""

    def normalise(path: str, *key: str | int) -> str:
        """Return the shortest form of the path under ``key``."""
        short = posixpath.normpath(path)
        if short.split("/")[0] in ("", ".."):
            hint = "use a relative path, and keep the project file in the root of the repository"
            at.child(*key).report("MC014", f"{path!r} is outside the directory of the project file", hint=hint)
        return short

    lists = {
        key: tuple(dict.fromkeys(normalise(path, key, number) for number, path in enumerate(getattr(project, key))))
        for key in _PATH_LISTS
    }
    return structs.replace(project, **lists, **{key: normalise(path, key) for key in _PATHS if (path := getattr(project, key))})


def _lint_jobs(project: ProjectSettings, *, at: Location) -> None:
    """Report keys that cannot be combined with ``clusters``."""
    if project.clusters and project.environments:
        message = "`environments` and `clusters` cannot be used together"
        at.child("environments").report("MC014", message, hint="list each environment as a cluster")
    if project.clusters and project.shards > 1:
        message = "shards would let several jobs inject faults into one cluster at the same time"
        at.child("shards").report("MC014", message, hint="use one shard")


def _lint_history(project: ProjectSettings, *, at: Location) -> None:
    """Report a history location that cannot work, or that contains a password."""
    history, artifacts = project.history, project.artifacts
    if _PASSWORD.search(history):
        hint = "remove it, and set the variable PGPASSWORD for PostgreSQL, or CHAOS_GIT_TOKEN for git"
        at.child("history").report("MC014", "the history location contains a password", hint=hint)
    elif ":" in history and not (is_remote(history) or is_database(history) or history.startswith("sqlite:///")):
        hint = "use git:REMOTE#BRANCH, s3://bucket/prefix, postgresql://USER@HOST/DATABASE or a directory"
        at.child("history").report("MC014", f"{history!r} is not a valid history location", hint=hint)
    if ":" in artifacts and not artifacts.startswith("s3://"):
        at.child("artifacts").report("MC014", f"{artifacts!r} is neither a directory nor s3://bucket/prefix")
    elif artifacts and is_remote(history):
        at.child("artifacts").report("MC014", "a history in git or S3 contains its own artifacts", hint="remove `artifacts`")
