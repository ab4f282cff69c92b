"""Runs scenarios in a checkout of a given commit, whatever is checked out. The gate plans what to run there."""

import contextlib
import os
import tempfile
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from dataclasses import dataclass, field, replace
from pathlib import Path

from msgspec import structs

from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.base.git import git_output
from meshkit_chaos.base.logs import logger
from meshkit_chaos.environments.tested_files.checkout import Retest, is_outside
from meshkit_chaos.environments.tested_files.declarations import matches, source_paths
from meshkit_chaos.run.builds.native import build_binaries
from meshkit_chaos.run.builds.repository import SourceRepository
from meshkit_chaos.run.builds.worktrees import scratch_worktree
from meshkit_chaos.run.request import RunRequest, TargetOptions
from meshkit_chaos.run.rollback.recover import needs_recovery
from meshkit_chaos.scenario.input_files import load_environment_file
from meshkit_chaos.scenario.project.settings import is_file_name


@dataclass
class _SharedCheckout:
    """The worktree and the binaries that the runs of one build share."""

    cleanup: contextlib.ExitStack
    build: Callable[[str], Path | None] | None
    worktree: Path | None = None
    supplied: tuple[str, ...] = ()
    built: dict[Path, Path | None] = field(default_factory=dict)


_shared: ContextVar[_SharedCheckout | None] = ContextVar("shared_checkout", default=None)


@contextlib.contextmanager
def sharing_checkout(build: Callable[[str], Path | None] | None = None) -> Iterator[_SharedCheckout]:
    """Make all ``run --build`` commands in the block, which must be for one commit, test the same binaries.

    ``build`` replaces the usual build. It takes an environment, and returns the value for ``run --built``.
    """
    with contextlib.ExitStack() as cleanup:
        shared = _shared.get() or _SharedCheckout(cleanup, build)
        cleanup.callback(_shared.reset, _shared.set(shared))
        yield shared


@contextlib.contextmanager
def in_given_build(request: RunRequest, retest: Retest, *, out: Path) -> Iterator[RunRequest]:
    """Work in a checkout of the build, and yield the request that runs the required scenarios there."""
    target, here = request.target, retest.checkout
    given = here.name_of(target.environment) if target.environment and is_file_name(target.environment) else ""
    history = target.locking.history if ":" in target.locking.history else str(Path(target.locking.history).absolute())
    labels = {"commit": retest.commit, "branch": retest.branch} | request.build.labels
    logger.info(f"testing commit {retest.commit[:12]} with the scenarios {retest.origin}")
    if not request.build.deployed:
        _reject_foreign_binaries(retest)
    with sharing_checkout() as shared, _checked_out(retest, results=out) as root:
        if retest.environment:
            target = replace(target, environment=os.path.relpath(root / retest.environment))
        elif given and is_outside(given):
            target = replace(target, environment=str((retest.checkout.root / given).resolve()))
        is_running = target.environment and not is_file_name(target.environment)
        environment = os.path.relpath(root / retest.description.path) if retest.description and not is_running else ""
        if (key := Path(environment).absolute()) not in shared.built:
            shared.built[key] = shared.build(environment) if shared.build else _build(environment, target, shared.cleanup)
        file, locking = Path(os.path.relpath(root / retest.file)), replace(target.locking, history=history)
        yield replace(
            request,
            target=replace(target, file=file, built=shared.built[key], locking=locking),
            selection=replace(request.selection, patterns=retest.scenarios, tags=()),
            build=replace(request.build, labels={key: value for key, value in labels.items() if value}),
            out=out,
        )


def _reject_foreign_binaries(retest: Retest) -> None:
    """A member's binary that neither git nor a command supplies was built from whatever is checked out."""
    if retest.description is None or retest.checkout.resolve("HEAD") == retest.commit:
        return
    for path in source_paths(structs.replace(retest.description, dependencies=())):
        if not is_outside(path) and not any(matches(name, (path,)) for name in retest.checkout.list_commit(retest.commit)):
            raise CannotRun(
                f"nothing was run: commit {retest.commit[:12]} does not have the binary {path}, and no command builds it",
                hint="give the binary a `build` command; or put that commit's binary there, and pass --deployed",
            )


def _build(environment: str, target: TargetOptions, cleanup: contextlib.ExitStack) -> Path | None:
    """Build an environment's binaries. Return the temporary directory with the report, or None if there is nothing to build."""
    description = load_environment_file(Path(environment)) if environment else None
    if description is None or not any(binary.build for binary in description.binaries.values()):
        return None
    out = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="meshkit-chaos-")))
    build_binaries(description, (), out=out, variables=target.variables, allow_commands=target.allow.commands)
    return out


@contextlib.contextmanager
def _checked_out(retest: Retest, *, results: Path) -> Iterator[Path]:
    """Change into the same directory of a checkout that has the build and the retest's files, and yield its root."""
    here = retest.checkout
    with sharing_checkout() as shared:
        # Kept binaries must be those of all runs, so no later run may need the worktree.
        is_own_test = not shared.build or retest.is_self_contained
        if is_own_test and not retest.files and here.resolve("HEAD") == retest.commit and not here.list_edits(retest.commit):
            yield here.root  # it also has the files that git ignores
            return
        root = shared.worktree = shared.worktree or shared.cleanup.enter_context(_add_worktree(retest))
        (root.parent / f"results-{len(list(root.parent.iterdir()))}").symlink_to(results.absolute())
        for name in shared.supplied:
            (root / name).unlink(missing_ok=True)
            git_output(root, "checkout-index", "--", name)
        shared.supplied = tuple(retest.files)
        _supply_files(retest, root)
        directory = root / here.name_of(Path.cwd() / "file").rpartition("/")[0]
        directory.mkdir(parents=True, exist_ok=True)
        with contextlib.chdir(directory):
            yield root


@contextlib.contextmanager
def _add_worktree(retest: Retest) -> Iterator[Path]:
    repository = SourceRepository.discover(retest.checkout.root)
    with scratch_worktree(repository, "build", is_needed=_has_run_to_recover) as root:
        repository.check_out(repository.commit(retest.commit), root, variables={})
        yield root


def _has_run_to_recover(scratch: Path) -> bool:
    """Return whether ``recover`` may need the scripts of the worktree in this directory, which links to its runs' results."""
    return any(link.is_dir() and needs_recovery(link.resolve()) for link in scratch.glob("results-*"))


def _supply_files(retest: Retest, root: Path) -> None:
    """Write the required test, and link the declared files that git does not have, such as secrets."""
    for name, data in retest.files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).unlink(missing_ok=True)
        (root / name).write_bytes(data)
        (root / name).chmod(0o755)  # it may be a script
    if (description := retest.description) is None:
        return
    secrets = (".env", *(secret.file for secret in description.secrets.values() if secret.file))
    beside = (os.path.normpath(Path(description.path).parent / name) for name in secrets)
    for name in (*source_paths(description), *beside):
        is_in_git = any(matches(path, (name,)) for path in retest.checkout.list_commit("HEAD"))
        if not (is_in_git or is_outside(name) or (root / name).exists()) and (retest.checkout.root / name).exists():
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            (root / name).symlink_to(retest.checkout.root / name)
