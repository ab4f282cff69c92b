"""Lists the files that a run is about to test, and compares them with the commit in its label."""

import posixpath
from collections.abc import Iterable, Mapping, Sequence
from functools import cached_property
from pathlib import Path

from msgspec import structs

from meshkit_chaos.environments.binaries.directories import hash_content, is_skipped, list_build
from meshkit_chaos.environments.binaries.verification import NotReadable, digest_of
from meshkit_chaos.environments.tested_files.checkout import DELETED, Checkout, is_outside
from meshkit_chaos.environments.tested_files.content import read_content
from meshkit_chaos.environments.tested_files.declarations import (
    Declarations,
    hash_settings,
    is_never_system,
    matches,
    nearest_project,
    project_folders,
    read_declarations,
    read_project,
)
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.input_files import load_environment_if_valid, read_environment_sources
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.scenario.project.settings import PROJECT_FILE, ProjectSettings
from meshkit_chaos.verdict.tested_files import (
    INPUTS,
    SETTINGS,
    Content,
    ContentScope,
    FileList,
    FileSelection,
    by_top_level,
    differing_paths,
    hash_list,
)


class FilesOfCommit:
    """The system and the test of one commit, for one environment and one scenario file."""

    def __init__(
        self,
        checkout: Checkout,
        commit: str,
        environment: EnvironmentDescription,
        scenarios: Sequence[Scenario],
        file: str,
        *,
        supplied: Sequence[str] = (),
    ) -> None:
        """``supplied`` are the files of the test that ``run --build`` took from the protected branch."""
        self.checkout, self.commit, self._supplied = checkout, commit, supplied
        self._on_disk = Path(environment.path)
        self.environment_file = checkout.name_of(environment.path)
        sources = read_environment_sources(self._on_disk) if self._on_disk.is_file() else {}
        self._own = [checkout.name_of(path) for path in (file, *sources) if path]
        self._tracked = checkout.list_commit(commit)
        folder = checkout.name_of(Path(file or environment.path).parent)
        folder = checkout.name_of(self._on_disk.parent) if is_outside(folder) else folder
        self._home = nearest_project(posixpath.join(folder, ""), project_folders(self._tracked))
        self.declared = read_declarations(
            checkout,
            commit,
            self._tracked,
            environment=structs.replace(environment, path=self.environment_file),
            scenarios=scenarios,
            own_files=(*self._own, *supplied),
            folder=folder,
        )

    @cached_property
    def committed(self) -> FileList:
        """The system as the commit has it."""
        return self.system_of(self.commit)

    @cached_property
    def project(self) -> ProjectSettings:
        """The commit's project file."""
        return read_project(self.checkout, self.commit, self._home)

    def has_path(self, path: str) -> bool:
        """Return whether the commit or the required test has a file or directory, or a submodule that contains it."""
        names = (*self._tracked, *self._own, *self._supplied)
        return path == "." or any(f"{name}/".startswith(f"{path}/") or path.startswith(f"{name}/") for name in names)

    def read_content(self) -> Content:
        """Return the commit's content. Paths outside the repository are left out, because no commit has them."""

        def inside(paths: Iterable[str]) -> tuple[str, ...]:
            return tuple(path for path in paths if not is_outside(path))

        project_file = posixpath.normpath(posixpath.join(self._home or ".", PROJECT_FILE))
        scope = ContentScope(
            selection=FileSelection(**{key: inside(paths) for key, paths in structs.asdict(self.declared).items()}),
            environment_file="" if is_outside(self.environment_file) else self.environment_file,
            test_files=inside((*self._own, *self._supplied, project_file)),
        )
        return read_content(self.checkout, self.commit, scope)

    def system_of(self, commit: str, edits: Mapping[str, str] | None = None) -> FileList:
        """Return every file of the system in a commit with these edits. Version stamps stay as they are in the label."""
        files = (self._tracked if commit == self.commit else self.checkout.list_commit(commit)) | {
            path: digest for path, digest in (edits or {}).items() if not matches(path, self.declared.stamps)
        }
        return {path: digest for path, digest in files.items() if digest != DELETED and self.declared.is_system(path)}

    def find_edits(self) -> FileList:
        """Return the working tree's changes since the commit, including the new files that count."""
        new = self.declared.select_new_files(self.checkout.list_untracked(), self._tracked)
        new = [path for path in new if not any(is_skipped(self.checkout.root / file) for file in Path(path).parents[:-1])]
        return self.checkout.list_edits(self.commit) | self.checkout.hash_files(new)

    def find_edited_system_files(self) -> tuple[str, ...]:
        """Return the system's tracked files that now differ from the commit."""
        return tuple(differing_paths(self.committed, self.system_of(self.commit, self.checkout.list_edits(self.commit))))

    @cached_property
    def committed_settings(self) -> str:
        """The hash of the commit's settings. It is empty if the environment file is not in the commit."""
        own = self.checkout.load_environment(self.commit, self.environment_file)
        return hash_settings(own) if own else ""

    def read_settings(self) -> str:
        """Return the hash of the settings on disk, without the values of ``--var``."""
        on_disk = load_environment_if_valid(self._on_disk)
        is_stamped = any(matches(path, self.declared.stamps) for path in self._own[1:] or self._own)
        return (is_stamped and self.committed_settings) or (hash_settings(on_disk) if on_disk else "")

    def differences(self, files: FileList, settings: str) -> tuple[str, ...]:
        """Return the paths in which a system differs from the commit's."""
        name = self.environment_file
        if name in self._tracked:
            is_edited = settings not in ("", self.committed_settings)
        else:  # a file outside the repository, or one that git ignores, is the user's statement
            is_edited = not matches(name, self.declared.stamps) and name in (
                *self.checkout.list_untracked(),
                *self.checkout.list_edits(self.commit),
            )
        return (*[name] * is_edited, *differing_paths(self.committed, files))

    def shorten(self, files: FileList, settings: str) -> FileList:
        """Return the list of a system as a run stores it, with the binaries that git does not have.

        Version stamps are left out, so that a commit which only raises the version clears no failure.
        """
        outside = (path for path in self.declared.sources if not any(matches(file, (path,)) for file in self._tracked))
        external = {f"(binary {Path(path).name})": _read_digest(self.checkout.root / path) for path in outside}
        files = {path: digest for path, digest in files.items() if not matches(path, self.declared.stamps)}
        inputs = {path: digest for path, digest in files.items() if matches(path, self.declared.inputs)}
        return {SETTINGS: settings, INPUTS: hash_list(inputs), **by_top_level(files), **external}

    def list_test(self) -> tuple[FileList, tuple[str, ...]]:
        """Return the test's files as they are on disk, and those that differ from the commit without being stamps."""
        scripts = select_scripts(self.declared, self._tracked)
        test = self.checkout.hash_files([path for path in (*self._own, *self._supplied, *scripts) if not is_outside(path)])
        edited = (path for path, digest in test.items() if digest != self._tracked.get(path, digest))
        return test, tuple(path for path in edited if path not in self._supplied and not matches(path, self.declared.stamps))


def select_scripts(declared: Declarations, tracked: FileList) -> list[str]:
    """Return the tracked files of the test, apart from the tool's own files."""
    return [
        path for path in tracked if matches(path, declared.test) and not (declared.is_system(path) or is_never_system(path))
    ]


def _read_digest(path: Path) -> str:
    try:
        return (hash_content(list_build(path, is_source=True)) if path.is_dir() else digest_of(path))[:16]
    except OSError, NotReadable:  # the deployment reports it
        return ""
