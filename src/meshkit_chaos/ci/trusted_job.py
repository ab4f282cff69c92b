"""The surroundings of a job that holds a write token or a channel's secret: the trusted branch and the shared history."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from meshkit_chaos.ci.job_context import JobContext
from meshkit_chaos.ci.job_page import show_storage_failure
from meshkit_chaos.ci.job_variables import changed_variables, git_variables
from meshkit_chaos.ci.steps import Steps, options
from meshkit_chaos.ci.trusted_checkout import fetch_source_history, fetch_trusted_project, inside_checkout
from meshkit_chaos.errors import ChaosError, HistoryProblem
from meshkit_chaos.gate.history_window import MINIMUM_WINDOW, pass_window
from meshkit_chaos.gate.policy_and_override_reading import read_policy
from meshkit_chaos.history.bare_git_repository import resolve_remote
from meshkit_chaos.history.project_store_opener import HISTORY_VARIABLE, open_history
from meshkit_chaos.history.pull_status import PullStatus, read_pull_status, write_pull_status
from meshkit_chaos.history.storage_url_opener import shared_git_stores
from meshkit_chaos.project.lookup import current_project
from meshkit_chaos.project.settings import DEFAULT_REMOTE, ProjectSettings, is_remote, require_shared_storage
from meshkit_chaos.redaction.credentials import without_password
from meshkit_chaos.scratch import scratch_directory

_ARTIFACTS_VARIABLE: Final = "MESHKIT_CHAOS_ARTIFACTS"


@dataclass(frozen=True, kw_only=True)
class TrustedJob:
    """A job whose working directory is a checkout of the trusted branch ``ref``. ``workspace`` is where it started.

    ``history`` is what commands open. If there is a ``remote``, it is a temporary copy of that remote.
    """

    steps: Steps
    context: JobContext
    project: ProjectSettings
    ref: str
    workspace: Path
    history: str
    artifacts: str | None
    remote: str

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
            limits = options(passes_since=window, commit=commit or self.context.commit, no_logs=True)
            self.steps.run("history", "pull", self.remote, *limits, tolerate=HistoryProblem.exit_code * tolerate_damage)
            return not read_pull_status(history.store).failure

    def push(self) -> bool:
        """Upload new results, decisions and delivery records. Return whether that succeeded."""
        if not self.remote or self.steps.run("history", "push", self.remote) == 0:
            return True
        show_storage_failure(self.steps, self.context, self.workspace)
        return False


@contextmanager
def open_trusted_job(steps: Steps, context: JobContext, history: str | None) -> Iterator[TrustedJob]:
    """Enter a checkout of the trusted branch, in which commands use the shared history. ``history`` replaces the project's."""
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
        stack.enter_context(changed_variables({**git_variables(), HISTORY_VARIABLE: local, _ARTIFACTS_VARIABLE: artifacts}))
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


def _with_absolute_path(remote: str) -> str:
    """Return a remote that also works from another directory. Only a repository on this machine needs a change."""
    if not remote.startswith("git:"):
        return remote
    name, sign, branch = remote.removeprefix("git:").partition("#")
    url = resolve_remote(name)
    return f"git:{url}{sign}{branch}" if url.startswith("/") else remote
