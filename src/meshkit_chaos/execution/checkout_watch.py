"""Notices a checkout that changes during ``run``. Every run deploys anew, so it would test other code than its label names."""

from __future__ import annotations

import os
from functools import partial
from pathlib import Path

from meshkit_chaos.errors import CannotRun, UsageError
from meshkit_chaos.execution.checkout_mismatch import find_edited_sources, warn_about_edits
from meshkit_chaos.gate.release_check_workflow import file_sha256
from meshkit_chaos.git import git_output
from meshkit_chaos.scenario.binary_references import binaries_used_by, expand_variables
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription
from meshkit_chaos.text_formatting import format_list


class CheckoutWatch:
    """Compares the members' files with a git tree, and their build outputs with those that existed at the start."""

    def __init__(self, environment: EnvironmentDescription, tree: str, *, with_settings: bool = False) -> None:
        self._find_edits = partial(find_edited_sources, environment, tree, with_settings=with_settings)
        self._outputs = {path: _read_digest(path) for path in _list_build_outputs(environment)}

    def require_unchanged(self) -> None:
        """Raise CannotRun if a deployment could have got other files by now."""
        rebuilt = (os.path.relpath(path) for path, digest in self._outputs.items() if _read_digest(path) != digest)
        if changed := [*self._find_edits(), *rebuilt]:
            raise CannotRun(
                f"{format_list(map(repr, changed))} changed after this command started, so the run might not test the labelled "
                "commit",
                hint="restore the checkout and run the scenario again; to keep working during a run, use `git worktree add`",
            )

    def find_edits_during_run(self) -> tuple[str, ...]:
        """Return the edited files that members may have read after their deployment, and warn about them."""
        return warn_about_edits(self._find_edits(with_binaries=False))


def _list_build_outputs(environment: EnvironmentDescription) -> list[Path]:
    """Return the system's ``binaries`` that neither git nor a pinned digest identifies."""
    used, folder = binaries_used_by(*environment.members, *environment.dependencies), Path(environment.path).parent
    unpinned = (one for name, one in environment.binaries.items() if name in used and not one.digest)
    paths = (folder / expand_variables(environment, one.path) for one in unpinned)
    return [path for path in paths if not git_output(Path(), "ls-files", "--", f":(literal){path.resolve()}")]


def _read_digest(path: Path) -> str:
    try:
        return file_sha256(path)
    except UsageError:  # the deployment reports it
        return ""
