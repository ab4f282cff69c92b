"""Reads from git which scenarios and places one project requires of one build (rule 2).

Paths start at the repository's root.
"""

import posixpath
import re
import shlex
from collections.abc import Iterable, Iterator, Sequence
from fnmatch import fnmatchcase
from functools import cache, cached_property, partial
from pathlib import Path, PurePath
from typing import Final

from meshkit_chaos.base.git import git_output
from meshkit_chaos.environments.tested_files.checkout import Checkout
from meshkit_chaos.environments.tested_files.declarations import (
    nearest_project,
    project_folders,
    read_declarations,
    read_project,
)
from meshkit_chaos.environments.tested_files.recording import select_scripts
from meshkit_chaos.gate.policy.environments import list_environments
from meshkit_chaos.gate.policy.model import Policy
from meshkit_chaos.gate.policy.required import DefinedScenario, LimitSource, Obstacle, Place, RequiredTests
from meshkit_chaos.gate.policy.selection import explicit_scenarios
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.history.views.renames import related_ids
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.input_files import SCENARIOS
from meshkit_chaos.scenario.loading import load_scenarios
from meshkit_chaos.scenario.model import Scenario, ScenarioFile
from meshkit_chaos.verdict.tested_files import FileList

_SUFFIXES: Final = tuple(f":(top,icase)*.{suffix}" for suffix in ("yaml", "yml", "json"))
_SCENARIO_KEYS: Final = (
    *(re.compile(rb"\b%s[\"']?\s*:" % key) for key in (b"version", b"scenarios", b"objectives", b"steps")),
    re.compile(rb"^(indicators|environment)\s*:", re.MULTILINE),
)
"""A file that lacks at most one of these keys was meant as a scenario file, even if it does not load."""
_JSON_SCHEMA: Final = re.compile(rb'[^{]{0,8}\{\s*"\$schema"\s*:\s*"https?://json-schema\.org/')
"""The start of a JSON Schema, which names the keys of scenario files without being one."""
_WAS_PATTERN: Final = "(^|[^[:alnum:]_])was[\"']?[[:space:]]*:"
_MAX_RENAMES: Final = 20
"""The number of commits that are searched for earlier ids: the newest that added or removed a ``was``."""


class GitScenarios:
    """A cached reader of one project's files. ``build`` is the commit's hash, or empty if git does not know it."""

    def __init__(self, checkout: Checkout, policy: Policy, source: LimitSource, build: str) -> None:
        self.checkout, self.source, self.build, self.policy = checkout, source, build, policy
        self.list_files = cache(lambda commit: checkout.list_commit(commit) if commit else {})
        self.load_environment = cache(checkout.load_environment)
        self.load_files = cache(self._load_scenario_files)
        self.was_ever_tracked = cache(self._was_ever_tracked)
        self._projects = {one for commit in (source.trunk, build) for one in project_folders(self.list_files(commit))}
        folder = Path(policy.environments.file).parent if policy.environments.file else Path(policy.folder)
        self.folder = checkout.name_of(folder)
        self._home = nearest_project(self.folder, self._projects)

    @cached_property
    def required(self) -> RequiredTests:
        """The scenarios of the commit that sets the limits, and those that the build or the policy adds."""
        source = self.source
        defined, trunk = self.scenarios_at(source.commit), self.scenarios_at(source.trunk)
        labels = [one.labels for one in (*trunk, *self.scenarios_at(self.build), *self._find_renamed())]
        other_ids = related_ids((*labels, *(one.labels for one in defined)))

        def without(candidates: Iterable[DefinedScenario], known: Iterable[DefinedScenario]) -> list[DefinedScenario]:
            ids = {name for one in known for name in (one.scenario.id, *other_ids.get(one.scenario.id, ()))}
            return [one for one in candidates if one.scenario.id not in ids]

        added = without(self.scenarios_at(self.build), (*defined, *self.scenarios_at(source.base)))
        named = {name for one in self.policy.requirements for name in explicit_scenarios(one)}
        # A scenario that was backported keeps the limits that were reviewed.
        reviewed = [one for one in trunk if one.scenario.id in named or without([one], added) == []]
        defined = [*defined, *without(reviewed, defined), *without(added, reviewed)]
        places, skipped, files = self._find_places()
        return RequiredTests(
            defined=tuple(defined),
            places=places,
            skipped_places=skipped,
            # A file that has moved, or a project that forgot to list its files, must not switch the places off.
            project_files=files if any(one.file in files for one in defined) else tuple(one.file for one in defined),
            on_trunk=tuple(one.labels for one in trunk),
            renamed=tuple(one for one in labels if one.was),
            invalid_files=tuple(self._find_invalid_files()),
        )

    def scenarios_at(self, commit: str) -> list[DefinedScenario]:
        """Return the scenarios in those of a commit's files that load and that the policy's ``files`` select."""
        source = self.source
        where = "in the build's commit" if commit == self.build != source.commit else f"at {source.ref}, {commit[:12]}"
        found = []
        for path, file in self._select_files(commit).items():
            named = file and file.environment and posixpath.normpath(posixpath.join(posixpath.dirname(path), file.environment))
            found += [
                DefinedScenario(
                    scenario=one, file=path, commit=commit, was=file.was.get(one.id, ""), where=where, environment=named or ""
                )
                for one in (file.scenarios if file else ())
                if file
            ]
        return found

    def path_in_build(self, path: str) -> str:
        """Return the path that one of the required test's files had in the build, if git shows that it has moved."""
        return path if path in self.list_files(self.build) else self._moved.get(path, path)

    @cached_property
    def _moved(self) -> dict[str, str]:
        options = ("diff", "--name-status", "--find-renames", "--diff-filter=R", "-z", self.build, self.source.trunk)
        words = git_output(self.checkout.root, *options, "--", *_SUFFIXES).split("\0") if self.build else []
        return dict(zip(words[2::3], words[1::3], strict=False))

    def is_foreign(self, result: PastScenario) -> bool:
        """Return whether a result ran from another project's scenario file."""
        return self._is_in_other_project(result.context.file)

    def is_excluded(self, file: str) -> bool:
        """Return whether the policy's ``files`` leave out one of the scenario files that set the limits."""
        return file in self.load_files(self.source.commit) and file not in self._select_files(self.source.commit)

    def scenario_in(self, defined: DefinedScenario, environment: EnvironmentDescription | None) -> Scenario:
        """Return a scenario as a run in this environment reads it: isolated networks change the default ``need`` of a probe."""
        if environment is None or not environment.network:
            return defined.scenario
        data = self.checkout.read(defined.commit, defined.file) or b""
        file = load_scenarios(
            data, path=defined.file, environment=environment, read_file=partial(self.checkout.read, defined.commit)
        ).value
        return next((one for one in (file.scenarios if file else ()) if one.id == defined.scenario.id), defined.scenario)

    def list_scripts(self, defined: DefinedScenario, environment: EnvironmentDescription) -> FileList:
        """Return the files of the test that a required scenario uses, apart from its YAML files."""
        tracked = self.list_files(defined.commit)
        declared = read_declarations(
            self.checkout, defined.commit, tracked, environment=environment, scenarios=[defined.scenario], folder=self.folder
        )
        return {path: tracked[path] for path in select_scripts(declared, tracked)}

    def _find_places(self) -> tuple[tuple[Place, ...], tuple[Place, ...], tuple[str, ...]]:
        """Return the required places, those that are newer than the build, and the project's scenario files."""
        source = self.source
        listed, own, inherited = (
            list_environments(read_project(self.checkout, commit, self._home if commit else None))
            for commit in (source.commit, self.build, source.base)
        )
        known = (*self.list_files(self.build), *self.list_files(source.base))
        skipped = [one for one in listed.required if one.path and self.build and one.path not in known]
        # A newer file may replace one of the build's, so the build's whole list then applies.
        added = (one for one in own.required if skipped or one not in inherited.required)
        required = [one for one in listed.required if one not in skipped]
        required += (one for one in added if one not in required and one.cluster not in {r.cluster or None for r in required})
        return tuple(required), tuple(skipped), (*listed.scenario_files, *own.scenario_files)

    def _find_invalid_files(self) -> Iterator[Obstacle]:
        source = self.source
        for commit in dict.fromkeys((source.commit, source.trunk, self.build if self.build != source.base else "")):
            if invalid := [path for path, file in self._select_files(commit).items() if file is None]:
                yield Obstacle(
                    f"{', '.join(invalid)} of commit {commit[:12]} cannot be loaded, so the required scenarios are not known",
                    f"fix what `{shlex.join(['meshkit-chaos', 'lint', *invalid])}` reports, or list only your scenario files "
                    f"in the policy's `files`{f'; {source.why}' * bool(source.why)}",
                )
        for pattern in self.policy.files:
            # Generated files and submodules are on disk, but not in git.
            is_on_disk = "**" not in pattern and not pattern.startswith("/") and any(self.checkout.root.glob(pattern))
            is_untracked = is_on_disk and not any(_matches_any(name, [pattern]) for name in self.list_files(source.trunk))
            if not is_untracked and not any(_matches_any(name, [pattern]) for name in self.load_files(source.trunk)):
                remedy = "correct or remove that entry; paths start at the repository's root"
                yield Obstacle(f"no scenario file matches {pattern} in the policy's `files`", remedy)

    def _find_renamed(self) -> Iterator[DefinedScenario]:
        """Yield the renamed scenarios in the git history, so that a rename still counts after its ``was`` was removed."""
        tips = filter(None, (self.source.commit, self.source.trunk, self.build))
        search = ("log", "--format=%H", "--full-history", f"--max-count={_MAX_RENAMES}", "-G", _WAS_PATTERN)
        names = (f":(top,glob)**/{posixpath.basename(path)}" for path in (SCENARIOS, *self.load_files(self.source.trunk)))
        for commit in git_output(self.checkout.root, *search, *tips, "--", *names).split():
            yield from (one for one in self.scenarios_at(commit) if one.was)

    def _select_files(self, commit: str) -> dict[str, ScenarioFile | None]:
        """Return the files that the policy lists. Its paths are today's, so a file that no longer exists there counts too."""
        current, patterns = self.list_files(self.source.trunk), self.policy.files
        ids = {
            name
            for path, file in self.load_files(self.source.trunk).items()
            if file and _matches_any(path, patterns)
            for name in (*(one.id for one in file.scenarios), *file.was.values())
        }
        return {
            path: file
            for path, file in self.load_files(commit).items()
            if not patterns
            or _matches_any(path, patterns)
            or (path not in current and file and any(one.id in ids for one in file.scenarios))
        }

    def _load_scenario_files(self, commit: str) -> dict[str, ScenarioFile | None]:
        """Load the project's scenario files in a commit. An invalid file maps to None."""
        if not commit:
            return {}
        # Git cannot search for words in a file that it takes for binary, such as UTF-16.
        searches = (("-Fw", "-e", "objectives", "-e", "scenarios"), ("--text", "-e", ""), ("-I", "-e", ""))
        worded, every, text = (self._grep(commit, options) for options in searches)
        usual = {posixpath.normpath(f"{self.folder}/{SCENARIOS}")} & self.list_files(commit).keys()
        names = (name for name in sorted(worded | usual | (every - text)) if not self._is_in_other_project(name))
        files = {name: self.checkout.read(commit, name) or b"" for name in names}
        return {
            name: load_scenarios(data, path=name, read_file=partial(self.checkout.read, commit)).value
            for name, data in files.items()
            if is_meant_as_scenario_file(name, data)
        }

    def _grep(self, commit: str, options: Sequence[str]) -> set[str]:
        found = git_output(self.checkout.root, "grep", "-lz", *options, commit, "--", *_SUFFIXES)
        return {name.removeprefix(f"{commit}:") for name in found.split("\0") if name}

    def _is_in_other_project(self, path: str) -> bool:
        is_elsewhere = self._home is not None and nearest_project(path, self._projects) not in (None, self._home)
        return is_elsewhere and not _matches_any(path, self.policy.files)

    def _was_ever_tracked(self, path: str) -> bool:
        return bool(git_output(self.checkout.root, "log", "-1", "--all", "--format=%H", "--", f":(literal){path}"))


def _matches_any(name: str, patterns: Iterable[str]) -> bool:
    return any(fnmatchcase(name, pattern.removeprefix("./")) for pattern in patterns)


def is_meant_as_scenario_file(name: str, data: bytes) -> bool:
    """Return whether the gate reads a file as a scenario file, and stays closed if that file does not load."""
    text = data.replace(b"\0", b"")
    has_keys = sum(not key.search(text) for key in _SCENARIO_KEYS) <= 1
    return PurePath(name).name == SCENARIOS or (has_keys and not _JSON_SCHEMA.match(text))
