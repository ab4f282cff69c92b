"""Fetch the trusted branch, and work in a checkout of it, so that the commit under test cannot change a job's settings."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Final

from meshkit_chaos.ci.job_context import JobContext
from meshkit_chaos.ci.job_variables import GIT_TOKEN, git_variables, job_token
from meshkit_chaos.commit_builds.git_repository import SourceRepository
from meshkit_chaos.commit_builds.worktrees import scratch_worktree
from meshkit_chaos.errors import CannotRun
from meshkit_chaos.git import GitUnavailable, call_git, git_output, safe_directory_hint
from meshkit_chaos.history.git_branch_store import DEFAULT_BRANCH
from meshkit_chaos.logs import logger
from meshkit_chaos.project.lookup import current_project, find_project, project_or_defaults
from meshkit_chaos.project.settings import PROJECT_FILE, ProjectSettings
from meshkit_chaos.redaction.credentials import without_password

_ORIGIN: Final = "refs/remotes/origin/"
_TIMEOUT_S: Final = 1800
_FETCH: Final = ("fetch", "--quiet", "--no-recurse-submodules", "--no-tags")
_FETCH_HINT: Final = f"check --trusted-branch, and that {GIT_TOKEN} holds a token for the repository"


def run_git_step(*arguments: str, hint: str = "") -> None:
    """Run git with the job's token, without hooks or LFS downloads. Raises CannotRun with git's message."""
    identity = {"NAME": "meshkit-chaos", "EMAIL": "meshkit-chaos@users.noreply.invalid"}
    variables = {f"GIT_{role}_{key}": value for role in ("AUTHOR", "COMMITTER") for key, value in identity.items()}
    variables = {**os.environ, **variables, **git_variables(), "GIT_LFS_SKIP_SMUDGE": "1"}
    try:
        done = call_git(["-c", f"core.hooksPath={os.devnull}", *arguments], environment=variables, timeout_s=_TIMEOUT_S)
    except GitUnavailable as error:
        raise CannotRun(str(error), hint="CI jobs need git 2.31 or later") from error
    if done.returncode:
        message = without_password(" ".join(done.stderr.decode(errors="replace").split()))
        raise CannotRun(f"`git {arguments[0]}` failed: {message}", hint=safe_directory_hint(message) or hint)


def fetch_trusted_project(job: JobContext) -> ProjectSettings:
    """Fetch the tip of the trusted branch, and return the project as it is there."""
    branch = job.require_trusted_branch()
    logger.info(f"reading the settings from origin/{branch}")
    depth = ("--depth=1",) if _is_shallow() else ()
    run_git_step(*_FETCH, *depth, "origin", f"+refs/heads/{branch}:refs/remotes/origin/{branch}", hint=_FETCH_HINT)
    return find_project(Path(), f"refs/remotes/origin/{branch}")


def read_job_project(job: JobContext, *, holds_secrets: bool) -> ProjectSettings:
    """Return the project for a job that runs the commit under test. With secrets, only a reviewed version applies.

    That is the trusted branch's version, unless that version protects a branch with the commit, or needs files that the commit
    is too old to have.
    """
    if not holds_secrets or job.branch == job.require_trusted_branch():
        return current_project()
    ref = fetch_branches(job)
    project = find_project(Path(), ref)
    containing = git_output(Path(), "for-each-ref", "--format=%(refname)", "--contains=HEAD", _ORIGIN).split()
    if any(fnmatchcase(name, _ORIGIN + pattern) for name in containing for pattern in (job.trusted_branch, *project.branches)):
        own = current_project()
        return own if own.found else project
    if not all(map(Path.exists, project.listed_files)) and (fork := git_output(Path(), "merge-base", "HEAD", ref)):
        earlier = find_project(Path(), fork)
        project = earlier if earlier.found else project
    for name in sorted(set(project_or_defaults().scenarios).difference(project.scenarios)):
        logger.warning(
            f"warning: {name} is not run, because only this branch lists it; merge the branch, or add it to `branches` in "
            f"{PROJECT_FILE} on {job.trusted_branch}"
        )
    return project


def fetch_branches(job: JobContext) -> str:
    """Fetch all branches for a job that may have no token, and return the trusted branch's ref."""
    ref = f"{_ORIGIN}{job.require_trusted_branch()}"
    try:
        fetch_source_history(fetch_trusted_project(job).history)
    except CannotRun:
        # Without a token, the checkout may have fetched the branches and then removed its credentials.
        if job_token() or not git_output(Path(), "rev-parse", "--verify", "--quiet", ref):
            raise
    return ref


def fetch_source_history(history: str) -> None:
    """Fetch all branches and tags with their past commits, except for the branch that stores the results."""
    skipped = {DEFAULT_BRANCH, history.partition("#")[2] if history.startswith("git:origin#") else DEFAULT_BRANCH}
    excluded = (*(f"^refs/heads/{name}" for name in sorted(skipped)), "^refs/tags/origin/*")
    logger.info("fetching the branches and tags")
    depth = ("--unshallow",) if _is_shallow() else ()
    run_git_step(*_FETCH, *depth, "--prune", "origin", "+refs/heads/*:refs/remotes/origin/*", *excluded, hint=_FETCH_HINT)
    run_git_step(*_FETCH, "origin", "+refs/tags/*:refs/tags/*", *excluded, hint=_FETCH_HINT)
    if shadows := git_output(Path(), "for-each-ref", "--format=%(refname)", "refs/tags/origin/", "refs/heads/origin/").split():
        raise CannotRun(f"git would mistake {shadows[0]} for a branch of origin", hint="delete or rename it")


def deepen_checkout(history: str) -> None:
    """Fetch the past commits, unless the checkout already has them."""
    if _is_shallow():
        fetch_source_history(history)


@contextlib.contextmanager
def inside_checkout(ref: str, folder: Path) -> Iterator[None]:
    """Make the project's ``folder`` in a temporary checkout of ``ref`` the working directory."""
    prefix = git_output(folder, "rev-parse", "--show-prefix")
    # Only a registered worktree gets the credentials that git's configuration includes with `includeIf.gitdir`.
    with scratch_worktree(SourceRepository.discover(Path.cwd()), "trusted") as root:
        run_git_step("worktree", "add", "--quiet", "--detach", str(root), ref)
        with contextlib.chdir(root / prefix):
            yield


def _is_shallow() -> bool:
    return git_output(Path(), "rev-parse", "--is-shallow-repository") == "true"
