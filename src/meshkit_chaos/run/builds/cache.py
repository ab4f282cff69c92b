"""Builds each commit once in a clean worktree, adding the test files that it is too old to have, and caches the output by
digest.

Given an environment, this module returns the same environment with the binaries and images of a commit. Binaries that do not
come from the repository are unchanged. An environment that no commit could affect is rejected.
"""

import hashlib
import os
import re
import shutil
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

import msgspec
from msgspec import Struct, structs

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.base.errors import CannotRun, ChaosError, EnvironmentProblem, UsageError
from meshkit_chaos.base.escaping import one_line
from meshkit_chaos.base.files import make_folders, sync_folder, write_durably
from meshkit_chaos.base.redaction.names import is_credential_name
from meshkit_chaos.environments.binaries.build import BuildContext, build
from meshkit_chaos.environments.binaries.directories import copy_content, find_ignored_paths, is_skipped, list_build
from meshkit_chaos.environments.binaries.verification import host_platform
from meshkit_chaos.environments.kinds.driver import ProjectSources, load_driver
from meshkit_chaos.environments.secrets.resolution import Secrets
from meshkit_chaos.environments.templates import render
from meshkit_chaos.run.builds.commit_range import Commit
from meshkit_chaos.run.builds.repository import SourceRepository
from meshkit_chaos.run.builds.worktrees import Worktrees
from meshkit_chaos.scenario.environment.binaries import binaries_used_by, launch_texts, programs_in_binary
from meshkit_chaos.scenario.environment.model import BinaryDescription, EnvironmentDescription
from meshkit_chaos.scenario.input_files import load_environment_if_valid
from meshkit_chaos.slo.json_codec import decode, encode

# Adds the test directory and build scripts to the worktree of a commit that is older than they are.
#
# Source files are never added, because the old commit would then run newer code. No existing file is replaced.

_SCRIPT_RUNNERS: Final = re.compile(r"(sh|bash|dash|zsh|python|node|ruby|perl|pwsh)[\d.]*")
_SHELL_SCRIPT: Final = re.compile(r"[\w./-]+\.(?:sh|bash|mk)\b")


def find_build_scripts(binary: BinaryDescription, root: Path) -> Iterator[Path]:
    """Yield the scripts that a build command itself names, as paths from ``root``."""
    if not binary.build:
        return
    program, *arguments = binary.build
    words = [program, *_SHELL_SCRIPT.findall(" ".join(arguments))]
    if _SCRIPT_RUNNERS.fullmatch(Path(program).name):
        words += [word for word in arguments if not word.startswith("-")][:1]
    elif Path(program).name == "make":
        words.append("Makefile")
    for path in dict.fromkeys(os.path.normpath(Path(binary.folder, word)) for word in words):
        if not path.startswith(("/", "../")) and os.path.isfile(root / path):  # noqa: PTH113  # the word may be too long
            yield Path(path)


def list_test_directory(root: Path, folder: Path, *, outputs: Collection[Path]) -> Iterator[Path]:
    """Yield the files and links in ``folder`` as paths from ``root``, except ignored files and build ``outputs``."""
    without, pending = {*find_ignored_paths(root / folder), *(root / path for path in outputs)}, [root / folder]
    while pending:
        for path in sorted(set(pending.pop().iterdir()) - without):
            if path.is_symlink() or path.is_file():
                yield path.relative_to(root)
            elif path.is_dir() and not is_skipped(path) and not (path / "pyvenv.cfg").exists():
                pending.append(path)


def borrow_files(paths: Iterable[Path], *, root: Path, worktree: Path) -> dict[str, str]:
    """Copy those files that the worktree lacks from ``root``, and return their digests by path. Raises OSError."""
    borrowed = {}
    for path in paths:
        target = worktree / path
        if not os.path.lexists(target) and os.path.lexists(root / path) and target.resolve().is_relative_to(worktree.resolve()):
            target.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(root / path, target, follow_symlinks=False)
            older = (worktree / ".git").stat().st_mtime - 60  # `make` must not take a leftover object file for up to date
            os.utime(target, (older, older), follow_symlinks=False)
            borrowed[str(path)] = borrowed_digest(root / path)
    return borrowed


def borrowed_digest(path: Path) -> str:
    """Return the SHA-256 of a file or of a link's target, or an empty string if it cannot be read."""
    try:
        return hashlib.sha256(bytes(path.readlink()) if path.is_symlink() else path.read_bytes()).hexdigest()
    except OSError:
        return ""


class CommitBuild(Struct, frozen=True, kw_only=True):
    """The outcome of building one commit.

    ``digests`` maps binary names to digests. ``problem`` is the reason if the commit does not build. ``images`` has
    the built image of each service, and ``borrowed`` the digests of the files that were added to the commit, by path.
    """

    digests: dict[str, str] = {}
    problem: str = ""
    seconds: float = 0.0
    images: dict[str, str] = {}
    borrowed: dict[str, str] = {}

    @property
    def identity(self) -> str | None:
        """A string that is equal for builds with identical binaries and images, or None if the build failed."""
        return None if self.problem else " ".join(digest for _, digest in sorted([*self.digests.items(), *self.images.items()]))


class BuildRecipe(Struct, frozen=True, kw_only=True):
    """The description of how to get an environment's binaries for any commit.

    ``varied`` holds the binaries that come from the repository, with paths relative to its root. ``fixed`` holds the other
    binaries, with absolute paths. ``document`` is the path of the environment file relative to the root, or empty if the
    repository does not track it.

    ``folder`` is the environment file's directory in the user's checkout. ``environment`` was read from ``files_root``, which
    is that checkout or a worktree of ``commit``.
    """

    varied: tuple[BinaryDescription, ...]
    fixed: tuple[BinaryDescription, ...]
    document: str
    environment: EnvironmentDescription
    commit: Commit
    folder: str
    files_root: str
    sources: ProjectSources

    def to_repository_path(self, path: Path, repository: SourceRepository) -> Path | None:
        """Return a path in ``files_root`` or in the checkout relative to the repository's root, or else None."""
        return SourceRepository(Path(self.files_root)).relative_path(path) or repository.relative_path(path)

    def builds_images(self, repository: SourceRepository) -> bool:
        return any(self.to_repository_path(context, repository) for context in self.sources.contexts)


def derive_recipe(
    environment: EnvironmentDescription, repository: SourceRepository, *, folder: Path, commit: Commit
) -> BuildRecipe:
    """Return how to build an environment's binaries and images for any commit of a repository.

    ``folder`` is the directory of the environment file in the user's checkout. Raises UsageError if nothing that runs comes
    from the repository as of ``commit``, or if a binary is built in a directory outside it.
    """
    varied, fixed = _split_binaries(environment, repository, folder=folder, commit=commit)
    file, inside = Path(environment.path), repository.relative_path(folder.resolve())
    recipe = BuildRecipe(
        varied=tuple(varied),
        fixed=tuple(fixed),
        document=str(repository.tracked_path(folder / file.name, commit) or ""),
        environment=environment,
        commit=commit,
        folder=str(folder.resolve()),
        files_root=str((file.parent.resolve() / file.name).parents[len(inside.parts)] if inside else repository.root),
        sources=load_driver(environment).find_sources(environment),
    )
    if recipe.builds_images(repository) or {binary.name for binary in varied} & {*binaries_used_by(*environment.all_programs)}:
        return recipe
    if varied:
        raise UsageError(
            f"no command of environment {environment.name} uses the binary {varied[0].name}, so every commit would run the "
            "same code",
            hint=f"in `command`, replace its path with ${{binary.{varied[0].name}}}",
        )
    if missing := [(binary.name, path) for binary in fixed if (path := repository.relative_path(Path(binary.path)))]:
        raise UsageError(
            f"binary {missing[0][0]} has no `build` command, and commit {commit.short} does not contain {missing[0][1]}",
            hint="check its `path`, commit the files, or add the command that builds them",
        )
    raise UsageError(
        f"no binary of environment {environment.name} is built from {repository.root}, so every commit would run the same code",
        hint="list the program or its source directory under `binaries:`, such as `app: {path: ../src, native: any}`, and use "
        "it as ${binary.app}; if the source is in another repository, pass it with --source",
    )


def _split_binaries(
    environment: EnvironmentDescription, repository: SourceRepository, *, folder: Path, commit: Commit
) -> tuple[list[BinaryDescription], list[BinaryDescription]]:
    """Return the binaries that come from the repository, and those that are the same for every commit."""
    values = {f"var.{name}": text for name, text in environment.vars.items()}
    varied, fixed = [], []
    for binary in environment.binaries.values():
        file, directory = folder.resolve() / render(binary.path, values), folder.resolve() / binary.folder
        path = repository.relative_path(file)
        if path is not None and not binary.build and not repository.has_source(path, commit):
            path = repository.path_before_move(path, commit, repository.commit("HEAD"))
        build_folder = repository.relative_path(directory) if binary.build else Path()
        if path is None or not (binary.build or repository.has_source(path, commit)):
            fixed.append(structs.replace(binary, path=str(file), sbom=""))
        elif build_folder is None:
            raise UsageError(
                f"binary {binary.name} is built in {directory.resolve()}, which is outside {repository.root}",
                hint="set the binary's `folder` to a directory inside the repository, so that each commit can be built in its "
                "own git worktree",
            )
        else:
            command = tuple(_anchor_outside_path(word, directory, repository) for word in binary.build)
            varied.append(structs.replace(binary, path=str(path), folder=str(build_folder), build=command, digest="", sbom=""))
    return varied, fixed


def _anchor_outside_path(word: str, directory: Path, repository: SourceRepository) -> str:
    """Make a build command's argument absolute if it names a file beside the repository, which a worktree would not find."""
    path = directory / word
    is_outside = word.startswith("../") and os.path.lexists(path) and repository.relative_path(path) is None
    return str(path.resolve()) if is_outside else word


def _binaries_at_commit(
    recipe: BuildRecipe, repository: SourceRepository, commit: Commit, worktree: Path
) -> Sequence[BinaryDescription]:
    """Return the binaries to build for a commit, using the paths and commands from that commit's own environment file.

    Those in ``recipe`` are used if the commit's worktree has none that can be read.
    """
    environment = load_environment_if_valid(worktree / recipe.document)
    if environment is None:
        return recipe.varied
    given = {name: recipe.environment.vars[name] for name in recipe.environment.given}
    try:
        varied, _ = _split_binaries(
            structs.replace(environment, vars=environment.vars | given), repository, folder=Path(recipe.folder), commit=commit
        )
    except ChaosError:
        return recipe.varied
    # A binary without a build command in the recipe gets none, because the user never approved one.
    own = {
        (binary.name, bool(binary.build)): {"build": binary.build, "path": binary.path, "folder": binary.folder}
        for binary in varied
    }
    return [
        structs.replace(binary, **own.get((binary.name, bool(binary.build)), {}))
        if binary.build
        or not (worktree / binary.path).exists()
        or not _is_same_code(binary, varied, recipe.environment, environment)
        else binary
        for binary in recipe.varied
    ]


def _is_same_code(
    binary: BinaryDescription, earlier: Sequence[BinaryDescription], now: EnvironmentDescription, then: EnvironmentDescription
) -> bool:
    """Return whether a path was only widened or narrowed, as from ``app/main.py`` to ``app``, together with the commands."""
    pattern, path = re.compile(re.escape(f"${{binary.{binary.name}}}") + r"[\w./-]*"), Path(binary.path)
    uses = [
        {use for program in environment.all_programs for text in launch_texts(program) for use in pattern.findall(text)}
        for environment in (now, then)
    ]
    paths = (Path(declared.path) for declared in earlier if declared.name == binary.name)
    return uses[0] != uses[1] and any(path.is_relative_to(file) or file.is_relative_to(path) for file in paths)


def _files_to_borrow(
    recipe: BuildRecipe, repository: SourceRepository, commit: Commit, worktree: Path, binaries: Sequence[BinaryDescription]
) -> Iterator[Path]:
    """Yield the Dockerfiles, and the environment file's directory if the commit is older than that file."""
    root, folder = Path(recipe.files_root), repository.relative_path(Path(recipe.folder))
    if folder is not None and folder.parts and not (worktree / folder / Path(recipe.environment.path).name).exists():
        moved = map(Path, repository.differing_paths(commit, recipe.commit, only="R"))
        is_new = not (worktree / folder).exists() and not any(path.is_relative_to(folder) for path in moved)
        if is_new or "chaos" in folder.name:  # any other directory may hold the system's own source
            files = list_test_directory(root, folder, outputs=[Path(binary.path) for binary in binaries if binary.build])
            unused = _paths_found_elsewhere(recipe, binaries)
            yield from (file for file in files if not any(map(file.is_relative_to, unused)))
    for dockerfile in recipe.sources.dockerfiles:
        if dockerfile.is_absolute() and (path := recipe.to_repository_path(dockerfile, repository)):
            yield path


def _paths_found_elsewhere(recipe: BuildRecipe, binaries: Sequence[BinaryDescription]) -> set[str]:
    """Return the current source paths that a commit has in another place, unless a build command or an image may need them."""
    if recipe.sources.contexts or any(binary.build for binary in binaries):
        return set()
    return {now.path for now, then in zip(recipe.varied, binaries, strict=True) if now.path != then.path}


class BuildCache:
    """An on-disk cache that builds commits on demand.

    ``folder`` holds a record and the logs for each commit, and one copy of each binary. ``report`` is called when a build
    starts.
    """

    def __init__(
        self, folder: Path, recipe: BuildRecipe, *, worktrees: Worktrees, clock: Clock, report: Callable[[str], None]
    ) -> None:
        self.recipe, self.worktrees, self._clock, self._report = recipe, worktrees, clock, report
        self.repository, self._driver = worktrees.repository, load_driver(recipe.environment)
        key = (recipe.varied, recipe.document, host_platform(), self.untracked_inputs)
        self._binaries = folder.absolute() / "sha256"
        self._records = folder / hashlib.sha256(encode(key)).hexdigest()[:12]
        self._known = {path.stem: record for path in self._records.glob("*.json") if (record := self._load_record(path))}

    @property
    def known(self) -> Mapping[str, CommitBuild]:
        """The cached builds, by commit id."""
        return self._known

    @property
    def untracked_inputs(self) -> list[str]:
        """The digests of the scripts, variables and image settings that affect a build without being part of its commit."""
        recipe, root = self.recipe, Path(self.recipe.files_root)
        files = [Path(word) for binary in recipe.varied for word in binary.build if word.startswith("/")]
        if not recipe.document:
            files += [root / path for binary in recipe.varied for path in find_build_scripts(binary, root)]
        scripts = [borrowed_digest(file) for file in files if os.path.isfile(file)]  # noqa: PTH113  # the word may be too long
        if passed := [  # credentials change from job to job, but do not change a build
            (name, os.environ.get(name)) for binary in recipe.varied for name in binary.pass_on if not is_credential_name(name)
        ]:
            scripts.append(hashlib.sha256(repr(passed).encode()).hexdigest())
        settings = recipe.sources.build_settings.replace(recipe.files_root, "")
        return [*scripts, hashlib.sha256(settings.encode()).hexdigest()] if recipe.sources.contexts else scripts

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
            logs = self._records / commit.id
            hint = f"its logs are in {logs}" if logs.exists() else "check the paths of the build, or choose another commit"
            raise CannotRun(f"{commit} does not build: {problem}", hint=hint)
        return self._known[commit.id]

    def with_binaries_of(self, environment: EnvironmentDescription, commit: Commit) -> EnvironmentDescription:
        """Return the environment with its binaries and images replaced by those that were built from this commit."""
        digests = self.get_or_build(commit).digests
        if images := self._known[commit.id].images:
            environment = self._driver.with_images(environment, images)
        cached = [
            structs.replace(binary, path=str(self._binaries / digests[binary.name]), digest=digests[binary.name])
            for binary in self.recipe.varied
        ]
        return structs.replace(environment, binaries={binary.name: binary for binary in (*cached, *self.recipe.fixed)})

    def _load_record(self, path: Path) -> CommitBuild | None:
        """Load a build record, or return None to force a rebuild if it is damaged, outdated or incomplete."""
        try:
            record = decode(path.read_bytes(), CommitBuild)
        except msgspec.MsgspecError, ValueError:
            return None
        is_current = all(borrowed_digest(Path(self.recipe.files_root, path)) == then for path, then in record.borrowed.items())
        is_stored = all((self._binaries / digest).exists() for digest in record.digests.values())
        return record if is_current and is_stored and self._driver.has_images(record.images) else None

    def _build_commit(self, commit: Commit, *, with_newer_scripts: bool = False) -> CommitBuild:
        """Build a commit in a temporary worktree, and store the output. Return its digests, or the first problem.

        A commit gets newer build scripts only if it fails without them, because an optional script is a change of its own.
        """
        with self.worktrees.checked_out(commit, purpose="build") as root:
            started_ns, binaries = self._clock.monotonic_ns(), _binaries_at_commit(self.recipe, self.repository, commit, root)
            binaries = [self._follow_move(binary, commit, root) for binary in binaries]  # before newer files fill the gap
            wanted = list(_files_to_borrow(self.recipe, self.repository, commit, root, binaries))
            scripts = (path for binary in binaries for path in find_build_scripts(binary, Path(self.recipe.files_root)))
            missing = [path for path in scripts if path not in wanted and not os.path.lexists(root / path)]
            wanted += missing if with_newer_scripts else ()
            borrowed = borrow_files(wanted, root=Path(self.recipe.files_root), worktree=root)
            try:
                digests = {binary.name: self._build_binary(binary, commit, root) for binary in binaries}
                result = CommitBuild(digests=digests, images=self._build_images(root))
            except EnvironmentProblem as error:
                result = CommitBuild(problem=one_line(error.message.replace(f"{root}/", "")))
        if result.problem and missing and not with_newer_scripts:
            return self._build_commit(commit, with_newer_scripts=True)
        return structs.replace(result, borrowed=borrowed, seconds=(self._clock.monotonic_ns() - started_ns) / 1e9)

    def _follow_move(self, binary: BinaryDescription, commit: Commit, root: Path) -> BinaryDescription:
        """Return a binary without a build command at the place where a commit has it."""
        if binary.build or (root / binary.path).exists() or self.repository.root / binary.path == Path(self.recipe.folder):
            return binary
        return structs.replace(
            binary, path=str(self.repository.path_before_move(Path(binary.path), commit, self.recipe.commit))
        )

    def _build_binary(self, binary: BinaryDescription, commit: Commit, root: Path) -> str:
        """Build and store one binary in a worktree, and return its digest. Raises EnvironmentProblem."""
        if not (root / binary.folder).is_dir():
            raise EnvironmentProblem(f"{binary.name}: this commit has no directory {binary.folder}")
        if not binary.build and not (root / binary.path).exists():
            raise EnvironmentProblem(
                f"{binary.name}: this commit has no {binary.path}, and its earlier location is unknown or ambiguous"
            )
        marker_env = self.worktrees.marker_env
        built = build(
            structs.replace(binary, pass_on=(*binary.pass_on, *marker_env)),
            path=binary.path,
            context=BuildContext(
                base=root,
                logs=self._records / commit.id,
                seen={**os.environ, **marker_env},
                clock=self._clock,
                redactor=Secrets.from_description(self.recipe.environment).redactor,
            ),
            programs=programs_in_binary(self.recipe.environment, binary.name),
        )
        if not built.ok or built.facts is None:
            raise EnvironmentProblem(f"{binary.name}: {built.problems[0]}")
        make_folders(self._binaries)
        if built.facts.is_directory:
            self._store_directory(root / binary.path, built.facts.digest, binary)
        else:
            self._store_file(root / binary.path, built.facts.digest)
        return built.facts.digest

    def _build_images(self, root: Path) -> dict[str, str]:
        def relocate(text: str) -> str:
            path = self.recipe.to_repository_path(Path(text), self.repository) if text.startswith("/") else None
            return text if path is None or Path(text).is_relative_to(root) else str(root / path)

        return (
            self._driver.build_images(self.recipe.environment, relocate) if self.recipe.builds_images(self.repository) else {}
        )

    def _store_directory(self, directory: Path, digest: str, binary: BinaryDescription) -> None:
        """Copy a directory into the cache atomically. Each run verifies the digest, so the files are not synced."""
        if not (self._binaries / digest).exists():
            partial = self._binaries / ".new-directory"
            shutil.rmtree(partial, ignore_errors=True)
            copy_content(list_build(directory, is_source=not binary.build, include=binary.include or ()), partial)
            partial.replace(self._binaries / digest)

    def _store_file(self, file: Path, digest: str) -> None:
        """Copy a file into the cache under its digest, atomically and durably."""
        partial = self._binaries / ".new"
        with file.open("rb") as source, partial.open("wb") as copy:
            shutil.copyfileobj(source, copy)
            copy.flush()
            os.fsync(copy.fileno())
        partial.chmod(0o755)
        partial.replace(self._binaries / digest)
        sync_folder(self._binaries)
