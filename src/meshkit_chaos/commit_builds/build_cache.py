"""Builds each commit once in a clean worktree, with its own ``binaries``, and caches the output by digest.

Given an environment, this module returns the same environment with the binaries of a commit. Binaries that do not come from the
repository are unchanged. An environment that no commit could affect is rejected.
"""

from __future__ import annotations

import hashlib
import os
import shutil
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

import msgspec
from msgspec import Struct, structs

from meshkit_chaos.clock import Clock
from meshkit_chaos.commit_builds.commit_range import Commit
from meshkit_chaos.commit_builds.git_repository import SourceRepository
from meshkit_chaos.commit_builds.worktrees import Worktrees
from meshkit_chaos.durable_files import make_folders, sync_folder, write_durably
from meshkit_chaos.environments.template_substitution import render
from meshkit_chaos.errors import CannotRun, ChaosError, UsageError
from meshkit_chaos.input_files import load_environment_if_valid
from meshkit_chaos.json_codec import decode, encode
from meshkit_chaos.native_binaries.binary_requirement_verification import host_platform
from meshkit_chaos.native_binaries.build import BuildContext, build
from meshkit_chaos.native_binaries.directory_content import copy_content, list_content
from meshkit_chaos.report.text_escaping import one_line
from meshkit_chaos.scenario.environment_file_model import BinaryDescription, EnvironmentDescription


class CommitBuild(Struct, frozen=True, kw_only=True):
    """The outcome of building one commit.

    ``digests`` maps binary names to digests. ``problem`` is the reason if the commit does not build.
    """

    digests: dict[str, str] = {}
    problem: str = ""
    seconds: float = 0.0

    @property
    def identity(self) -> str | None:
        """A string that is equal for builds with identical binaries, or None if the build failed."""
        return None if self.problem else " ".join(digest for _, digest in sorted(self.digests.items()))


class BuildRecipe(Struct, frozen=True, kw_only=True):
    """The description of how to get an environment's binaries for any commit.

    ``varied`` holds the binaries that come from the repository, with paths relative to its root. ``fixed`` holds the other
    binaries, with absolute paths. ``document`` is the path of the environment file relative to the root, or empty if the
    repository does not track it. ``given`` holds the values from ``--var``.
    """

    varied: tuple[BinaryDescription, ...]
    fixed: tuple[BinaryDescription, ...]
    document: str
    given: dict[str, str]


def derive_recipe(
    environment: EnvironmentDescription, repository: SourceRepository, *, folder: Path, commit: Commit
) -> BuildRecipe:
    """Return how to build an environment's binaries for any commit of a repository.

    The binaries are split into those that come from the repository, as of ``commit``, and those that stay fixed. ``folder`` is
    the directory of the environment file in the user's checkout. Raises UsageError if no binary comes from the repository, or
    if one is built in a directory outside it.
    """
    values = {f"var.{name}": text for name, text in environment.vars.items()}
    varied, fixed = [], []
    for binary in environment.binaries.values():
        file = folder.resolve() / render(binary.path, values)
        path = repository.relative_path(file) if binary.build else repository.tracked_path(file, commit)
        build_folder = repository.relative_path(folder.resolve() / binary.folder) if binary.build else Path()
        if path is None:
            fixed.append(structs.replace(binary, path=str(file), sbom=""))
        elif build_folder is None:
            raise UsageError(
                f"binary {binary.name} is built in {(folder / binary.folder).resolve()}, which is outside {repository.root}",
                hint="set the binary's `folder` to a directory inside the repository, so that each commit can be built in its "
                "own git worktree",
            )
        else:
            varied.append(structs.replace(binary, path=str(path), folder=str(build_folder), digest="", sbom=""))
    if not varied:
        raise UsageError(
            f"no binary of environment {environment.name} is built from {repository.root}, so every commit would run the same "
            "code",
            hint="describe the build under `binaries:`; if the source is in another repository, pass it with --source",
        )
    document = repository.tracked_path(folder / Path(environment.path).name, commit)
    given = {name: environment.vars[name] for name in environment.given}
    return BuildRecipe(varied=tuple(varied), fixed=tuple(fixed), document=str(document or ""), given=given)


def _binaries_at_commit(
    recipe: BuildRecipe, repository: SourceRepository, commit: Commit, worktree: Path
) -> Sequence[BinaryDescription]:
    """Return the binaries to build for a commit, using the build commands from that commit's own environment file.

    The default commands in ``recipe`` are used if the commit's worktree has none that can be read.
    """
    file = worktree / recipe.document
    environment = load_environment_if_valid(file)
    if environment is None:
        return recipe.varied
    environment = structs.replace(environment, vars={**environment.vars, **recipe.given})
    try:
        varied = derive_recipe(environment, repository, folder=(repository.root / recipe.document).parent, commit=commit).varied
    except ChaosError:
        return recipe.varied
    commands = {one.name: {"build": one.build, "path": one.path, "folder": one.folder} for one in varied if one.build}
    # A binary without a build command in the recipe gets none, because the user never approved one.
    return [structs.replace(one, **commands.get(one.name, {})) if one.build else one for one in recipe.varied]


class BuildCache:
    """An on-disk cache that builds commits on demand.

    ``folder`` holds a record and the logs for each commit, and one copy of each binary. ``report`` is called when a build
    starts.
    """

    def __init__(
        self, folder: Path, recipe: BuildRecipe, *, worktrees: Worktrees, clock: Clock, report: Callable[[str], None]
    ) -> None:
        self._recipe, self._worktrees, self._clock, self._report = recipe, worktrees, clock, report
        self._binaries = folder.absolute() / "sha256"
        self._records = folder / hashlib.sha256(encode((recipe.varied, recipe.document, host_platform()))).hexdigest()[:12]
        self._known = {path.stem: record for path in self._records.glob("*.json") if (record := self._load_record(path))}

    @property
    def known(self) -> Mapping[str, CommitBuild]:
        """The cached builds, by commit id."""
        return self._known

    def get_or_build(self, commit: Commit) -> CommitBuild:
        """Return the cached build of a commit, building the commit first if necessary. The build may have failed."""
        if commit.id not in self._known:
            self._report(f"building {commit}")
            self._known[commit.id] = self._build_commit(commit)
            make_folders(self._records)
            write_durably(self._records / f"{commit.id}.json", encode(self._known[commit.id]))
        return self._known[commit.id]

    def require_build(self, commit: Commit) -> CommitBuild:
        """Return a successful build of a commit, or raise CannotRun if it does not build.

        A cached failure is retried, because the machine may have caused it.
        """
        if commit.id in self._known and self._known[commit.id].problem:
            del self._known[commit.id]
        if problem := self.get_or_build(commit).problem:
            raise CannotRun(f"{commit} does not build: {problem}", hint=f"its logs are in {self._records / commit.id}")
        return self._known[commit.id]

    def with_binaries_of(self, environment: EnvironmentDescription, commit: Commit) -> EnvironmentDescription:
        """Return the environment with its binaries replaced by the exact files built from this commit."""
        digests = self.get_or_build(commit).digests
        cached = [
            structs.replace(binary, path=str(self._binaries / digests[binary.name]), digest=digests[binary.name])
            for binary in self._recipe.varied
        ]
        return structs.replace(environment, binaries={binary.name: binary for binary in (*cached, *self._recipe.fixed)})

    def _load_record(self, path: Path) -> CommitBuild | None:
        """Load a build record, or return None to force a rebuild if it is damaged or one of its binaries is gone."""
        try:
            record = decode(path.read_bytes(), CommitBuild)
        except (msgspec.MsgspecError, ValueError):
            return None
        return record if all((self._binaries / digest).exists() for digest in record.digests.values()) else None

    def _build_commit(self, commit: Commit) -> CommitBuild:
        """Build a commit's binaries in a temporary worktree, and store them.

        Return their digests, or the first problem.
        """
        marker_env, digests, seconds = self._worktrees.marker_env, {}, 0.0
        with self._worktrees.checked_out(commit, purpose="build") as root:
            context = BuildContext(
                base=root, logs=self._records / commit.id, seen={**os.environ, **marker_env}, clock=self._clock
            )
            for binary in _binaries_at_commit(self._recipe, self._worktrees.repository, commit, root):
                if not (root / binary.folder).is_dir():
                    return CommitBuild(problem=f"{binary.name}: this commit has no directory {binary.folder}", seconds=seconds)
                built = build(
                    structs.replace(binary, pass_on=(*binary.pass_on, *marker_env)), path=binary.path, context=context
                )
                seconds += built.seconds
                if not built.ok or built.facts is None:
                    problem = one_line(built.problems[0].replace(f"{root}/", ""))
                    return CommitBuild(problem=f"{binary.name}: {problem}", seconds=seconds)
                digests[binary.name] = built.facts.digest
                self._store_binary(root / binary.path, built.facts.digest)
        return CommitBuild(digests=digests, seconds=seconds)

    def _store_binary(self, file: Path, digest: str) -> None:
        """Copy a binary into the cache under its digest, atomically and durably."""
        make_folders(self._binaries)
        if file.is_dir():
            if not (self._binaries / digest).exists():
                partial = self._binaries / ".new-directory"
                shutil.rmtree(partial, ignore_errors=True)
                copy_content(list_content(file), partial)
                partial.replace(self._binaries / digest)
            return
        partial = self._binaries / ".new"
        with file.open("rb") as source, partial.open("wb") as copy:
            shutil.copyfileobj(source, copy)
            copy.flush()
            os.fsync(copy.fileno())
        partial.chmod(0o755)
        partial.replace(self._binaries / digest)
        sync_folder(self._binaries)
