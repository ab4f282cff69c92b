"""The surroundings of a job that holds a token or a secret: a checkout of the trusted branch, and the shared history."""

import contextlib
import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass, replace
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Final

from meshkit_chaos.base.errors import CannotRun, ChaosError, HistoryProblem
from meshkit_chaos.base.files import scratch_directory
from meshkit_chaos.base.git import GitUnavailable, call_git, git_output, is_shallow, safe_directory_hint
from meshkit_chaos.base.logs import logger
from meshkit_chaos.base.redaction.credentials import without_password
from meshkit_chaos.ci.jobs.context import JobContext
from meshkit_chaos.ci.jobs.steps import Steps, show_storage_failure
from meshkit_chaos.ci.jobs.variables import FETCHED, GIT_TOKEN, changed_variables, git_variables, job_token
from meshkit_chaos.gate.backtest import MINIMUM_WINDOW, pass_window
from meshkit_chaos.gate.evidence.commits import with_full_hashes
from meshkit_chaos.gate.reading import read_policy
from meshkit_chaos.history.opening import open_history, shared_git_stores
from meshkit_chaos.history.operations import PullScope, Transfer, describe_imports, import_results, pull_results, push_results
from meshkit_chaos.history.remote.selection import PullStatus, read_pull_status, write_pull_status
from meshkit_chaos.history.store import History
from meshkit_chaos.history.stores.git import DEFAULT_BRANCH, resolve_remote
from meshkit_chaos.notify.operations import OutboxOptions
from meshkit_chaos.report.files import render_reports
from meshkit_chaos.run.builds.repository import SourceRepository
from meshkit_chaos.run.builds.worktrees import scratch_worktree
from meshkit_chaos.scenario.project.lookup import current_project, find_project, project_or_defaults
from meshkit_chaos.scenario.project.settings import (
    DEFAULT_REMOTE,
    PROJECT_FILE,
    ProjectSettings,
    is_remote,
    require_shared_storage,
)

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
    depth = ("--depth=1",) if is_shallow(Path()) else ()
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
    if os.environ.get(FETCHED):
        return ref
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
    depth = ("--unshallow",) if is_shallow(Path()) else ()
    run_git_step(*_FETCH, *depth, "--prune", "origin", "+refs/heads/*:refs/remotes/origin/*", *excluded, hint=_FETCH_HINT)
    run_git_step(*_FETCH, "origin", "+refs/tags/*:refs/tags/*", *excluded, hint=_FETCH_HINT)
    if shadows := git_output(Path(), "for-each-ref", "--format=%(refname)", "refs/tags/origin/", "refs/heads/origin/").split():
        raise CannotRun(f"git would mistake {shadows[0]} for a branch of origin", hint="delete or rename it")


def deepen_checkout(history: str) -> None:
    """Fetch the past commits, unless the checkout already has them."""
    if is_shallow(Path()):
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


_ARTIFACTS_VARIABLE: Final = "MESHKIT_CHAOS_ARTIFACTS"


@dataclass(frozen=True, kw_only=True)
class TrustedJob:
    """A job whose working directory is a checkout of the trusted branch ``ref``. ``workspace`` is where it started.

    ``history`` is what the steps open. If there is a ``remote``, it is a temporary copy of that remote.
    """

    steps: Steps
    context: JobContext
    project: ProjectSettings
    ref: str
    workspace: Path
    history: str
    artifacts: str | None
    remote: str

    @property
    def outbox(self) -> OutboxOptions:
        return OutboxOptions(routes=self.project.routes_file, history=self.history, artifacts=self.artifacts)

    @property
    def own_gate_log(self) -> Path | None:
        """The gate log that the runner keeps besides the job's artifact, if it names one."""
        return Path(name) if (name := os.environ.get("MESHKIT_CHAOS_GATE_LOG")) else None

    def open_history(self, *, make: bool = False) -> AbstractContextManager[History]:
        """Open the shared history, or the job's copy of it."""
        return open_history(self.history, artifacts=self.artifacts, make=make)

    def download(self, scope: PullScope, *, tolerate: int = 0) -> None:
        """Copy a part of the remote into the job's history."""
        scope = replace(scope, commits=with_full_hashes(scope.commits))
        self._transfer("pull", lambda history: pull_results(history, self.remote, scope), tolerate=tolerate)

    def _transfer(self, name: str, copy: Callable[[History], Transfer], *, tolerate: int = 0) -> int:
        def work() -> int:
            with self.open_history(make=name == "pull") as history:
                transfer = copy(history)
            self.steps.show(transfer.describe())
            return transfer.exit_code

        return self.steps.run(["history", name, self.remote], work, tolerate=tolerate)

    def pull(self, *, commit: str = "", tolerate_damage: bool = False) -> bool:
        """Download what the gate and the notifications need, and return whether the history could be read at all.

        If not, or if damage may hide a failure of the commit, a later gate check is closed and names the cause.
        """
        if not self.remote:
            return True
        try:
            window = pass_window(read_policy(self.project.policy_file, self.ref))
        except ChaosError:  # the step that needs the policy reports the error
            window = MINIMUM_WINDOW
        with open_history(self.history, make=True) as history:
            failure = f"the shared history {without_password(self.remote)} cannot be read; see the log of the job"
            write_pull_status(history.store, PullStatus(is_partial=True, failure=failure))
            scope = PullScope(passes_since=window, commits=(commit or self.context.commit,), logs=False)
            self.download(scope, tolerate=HistoryProblem.exit_code * tolerate_damage)
            return not read_pull_status(history.store).failure

    def push(self) -> bool:
        """Upload new results, decisions and delivery records. Return whether that succeeded."""
        if not self.remote or self._transfer("push", lambda history: push_results(history, self.remote)) == 0:
            return True
        show_storage_failure(self.steps, self.context, self.workspace)
        return False


@contextmanager
def open_trusted_job(steps: Steps, context: JobContext, history: str | None) -> Iterator[TrustedJob]:
    """Enter a checkout of the trusted branch, with the shared history. ``history`` replaces the project's."""
    project, workspace = fetch_trusted_project(context), Path.cwd()
    location = history or project.history or DEFAULT_REMOTE
    remote = _with_absolute_path(location) if is_remote(location) else ""
    artifacts = None if remote else os.environ.get(_ARTIFACTS_VARIABLE) or project.artifacts or None
    require_shared_storage(location, artifacts or "", source_branches=(context.trusted_branch, *project.branches))
    fetch_source_history(location)
    ref = f"origin/{context.trusted_branch}"
    with ExitStack() as stack:
        scratch = stack.enter_context(scratch_directory("history"))
        local = str(scratch / "history") if remote else location
        stack.enter_context(shared_git_stores(scratch))
        stack.enter_context(changed_variables(git_variables()))
        stack.enter_context(inside_checkout(ref, project.folder))
        yield TrustedJob(
            steps=steps,
            context=context,
            project=current_project(),
            ref=ref,
            workspace=workspace,
            history=local,
            artifacts=artifacts,
            remote=remote,
        )


def import_directories(steps: Steps, results: Sequence[Path], location: str, artifacts: str | None = None) -> int:
    """Import results directories into a history, and return the exit code."""

    def work() -> int:
        with open_history(location, artifacts=artifacts, make=True) as history:
            imports = [import_results(history, out, documents=render_reports) for out in results]
        steps.show(describe_imports(imports))
        return HistoryProblem.exit_code if any(imported.why for imported in imports) else 0

    return steps.run(["history", "import", *results], work)


def _with_absolute_path(remote: str) -> str:
    """Return a remote that also works from another directory. Only a repository on this machine needs a change."""
    if not remote.startswith("git:"):
        return remote
    name, sign, branch = remote.removeprefix("git:").partition("#")
    url = resolve_remote(name)
    return f"git:{url}{sign}{branch}" if url.startswith("/") else remote
