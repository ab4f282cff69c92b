"""The surroundings of a job that holds a write token or a channel's secret: the trusted branch and the shared history."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from meshkit_chaos.ci.job_context import JobContext
from meshkit_chaos.ci.job_page import show_storage_failure
from meshkit_chaos.ci.job_variables import changed_variables, git_variables
from meshkit_chaos.ci.steps import Steps
from meshkit_chaos.ci.trusted_checkout import fetch_source_history, fetch_trusted_project, inside_checkout
from meshkit_chaos.errors import ChaosError, HistoryProblem
from meshkit_chaos.execution.report_file_writer import render_reports
from meshkit_chaos.gate.commit_name_resolution import with_full_hashes
from meshkit_chaos.gate.history_window import MINIMUM_WINDOW, pass_window
from meshkit_chaos.gate.policy_and_override_reading import read_policy
from meshkit_chaos.history.bare_git_repository import resolve_remote
from meshkit_chaos.history.operations import PullScope, Transfer, describe_imports, import_results, pull_results, push_results
from meshkit_chaos.history.project_store_opener import open_history
from meshkit_chaos.history.pull_status import PullStatus, read_pull_status, write_pull_status
from meshkit_chaos.history.result_import_and_storage import History
from meshkit_chaos.history.storage_url_opener import shared_git_stores
from meshkit_chaos.notify.operations import OutboxOptions
from meshkit_chaos.project.lookup import current_project
from meshkit_chaos.project.settings import DEFAULT_REMOTE, ProjectSettings, is_remote, require_shared_storage
from meshkit_chaos.redaction.credentials import without_password
from meshkit_chaos.scratch import scratch_directory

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
