"""Loading of scenario and environment files from git, for one gate decision about one build."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Iterator, Sequence
from fnmatch import fnmatchcase
from functools import cache, partial
from pathlib import Path, PurePath
from typing import Final

from msgspec import structs

from meshkit_chaos.gate.commit_name_resolution import full_hash, tree_hash
from meshkit_chaos.gate.committed_scripts import required_script_digests
from meshkit_chaos.gate.environment_file_diff import EnvironmentChange
from meshkit_chaos.gate.environment_versions import EnvironmentVersions, base_files_at, mixed_versions
from meshkit_chaos.gate.policy_data_model import Policy, ProjectEnvironments
from meshkit_chaos.gate.project_environments import ProjectVersions
from meshkit_chaos.gate.recorded_path_resolution import RecordedPathResolver
from meshkit_chaos.gate.relaxed_scenarios import CommittedScenario
from meshkit_chaos.gate.retest_file_restore_plan import RestorePlanner
from meshkit_chaos.gate.scenario_definition_types import DefinedScenario, ScenarioFiles, UnknownLimits, closest_definition
from meshkit_chaos.gate.scenario_selection import depends_on_names, explicit_scenarios
from meshkit_chaos.gate.scenario_strictness import find_environment_relaxations, find_relaxations
from meshkit_chaos.gate.trusted_scenario_commit import LimitSource, find_limit_source
from meshkit_chaos.git import git_output, read_committed_file
from meshkit_chaos.history.data_model import PastScenario, RecordedScenarios
from meshkit_chaos.history.scenario_renames import related_ids
from meshkit_chaos.project.release_tags import read_trees, releases_in_history
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription
from meshkit_chaos.scenario.model import Scenario, ScenarioFile

_DEFAULT_NAME: Final = "chaos-scenarios.yaml"
_SUFFIXES: Final = tuple(f":(top,icase)*.{suffix}" for suffix in ("yaml", "yml", "json"))
_SCENARIO_KEYS: Final = (
    *(re.compile(rb"\b%s[\"']?\s*:" % key) for key in (b"version", b"scenarios", b"objectives", b"steps")),
    re.compile(rb"^(indicators|environment)\s*:", re.MULTILINE),
)
"""A file that lacks at most one of these keys was meant as a scenario file, even if it does not load."""
_WAS_PATTERN: Final = "(^|[^[:alnum:]_])was[\"']?[[:space:]]*:"
_MAX_RENAMES: Final = 20
"""The number of commits that are searched for earlier ids: the newest that added or removed a ``was``."""
_MAX_RELABELS: Final = 50
"""The number of newest commits to scenario files that are searched for a scenario's later labels or its last version."""
_MAX_MOVES: Final = 500
_MAX_VERSIONS: Final = 20
"""The number of an environment file's newest versions that a run is compared with."""


class GitScenarios:
    """A cached reader of the scenario and environment files in git that apply to one build.

    ``ref`` is the ref that the policy is read from. ``commit`` is the build's full hash, or empty if git does not know it.
    """

    def __init__(self, policy: Policy, ref: str, *, commit: str = "", unfetched: UnknownLimits | None = None) -> None:
        self._unfetched = unfetched
        self._policy, self._ref, self._commit, self._folder = policy, ref, commit, Path(policy.folder)
        self._source = cache(self._find_limit_source)
        self._loaded = cache(self._load_scenario_files)
        self._isolated: dict[tuple[str, str, str], ScenarioFile | None] = {}
        self._versions = EnvironmentVersions()
        self._environment = self._versions.load
        self._restores = cache(lambda: RestorePlanner(commit, self._scenarios_at(commit), self._environment))
        self._trunk_renames = cache(self._find_trunk_renames)
        self.files = cache(self._collect_scenario_files)
        self.paths = RecordedPathResolver((commit, ref), self._environment)

    def branch_has_scenario(self, file: str, scenario: str, branch: str) -> bool | None:
        """Return whether a branch has a scenario that ran from ``file``, or None if git never had that file."""
        files = self.files(branch)
        if files.find(scenario) is not None:
            return True
        path = Path(file)
        if path.is_absolute() or any(PurePath(one) == path for one in files.invalid):
            return None
        commits = (self._source(branch).commit, self._ref)
        return False if git_output(Path(), "log", "-1", "--format=%H", *commits, "--", f":(literal){file}") else None

    def build_has_file(self, path: str) -> bool | None:
        """Return whether the build has a file, or None if no commit of this clone has it or git does not know the build."""
        if not self._commit or Path(path).is_absolute():
            return None
        if git_output(Path(), "ls-tree", self._commit, "--", path):
            return True
        return False if git_output(Path(), "log", "-1", "--all", "--format=%H", "--", f":(literal){path}") else None

    def project_environments(self, branch: str) -> ProjectEnvironments:
        """Return the project's environments and clusters in which a build on ``branch`` must pass."""
        current, limits = self._policy.environments, self._source(branch).commit
        if not current.file or not limits:
            return current
        found = ProjectVersions(
            current=current,
            build=self._commit or limits,
            trunk=self._source("").commit,
            limits=limits,
            files=self._versions,
            in_build=self.build_has_file,
        ).resolve()
        # A file that has moved, or a project that forgot to list its files, must not switch the environments off.
        defined = tuple(one.file for one in self.files(branch).defined)
        return found if set(defined) & set(found.scenario_files) else structs.replace(found, scenario_files=defined)

    def later_commits(self) -> list[str]:
        """Return the commits that follow the build, or that follow its fork point without being part of the build."""
        if not self._commit:
            return []
        trunk = set(git_output(Path(), "rev-list", "--first-parent", self._source("").commit).split())
        own = git_output(Path(), "rev-list", "--first-parent", self._commit).split()
        fork = next((commit for commit in own if commit in trunk), self._commit)
        return git_output(Path(), "rev-list", "--ancestry-path", "--all", f"^{fork}", f"^{self._commit}").split()

    def earlier_releases(self, pattern: str) -> dict[str, str]:
        """Return the tree of each release tag in the build's history, highest version first. The build itself is left out."""
        tags = releases_in_history(Path(), pattern, head=self._commit) if self._commit else []
        own = tree_hash(self._commit, Path())
        return {tag: tree for tag, tree in zip(tags, read_trees(Path(), tags), strict=False) if tree != own}

    def commit_dates(self) -> dict[str, int]:
        """Return the date of every commit in ns. Within one second, a commit is later than its parents."""
        lines = git_output(self._folder, "rev-list", "--timestamp", "--date-order", "--all").splitlines()
        return {commit: int(seconds) * 10**9 - index for index, (seconds, commit) in enumerate(map(str.split, lines))}

    def path_in_build(self, path: str, commit: str) -> str:
        """Return the build's path of another commit's environment file."""
        return self._versions.path_at(path, full_hash(commit, self._folder), self._commit)

    def script_in_build(self, path: str) -> str:
        """Return the text of a script in the build, or an empty string if the file is missing or is not a script."""
        data = read_committed_file(Path(), self._commit, f"./{path}") if self._commit else None
        return data.decode(errors="replace") if data is not None and data.startswith(b"#!") else ""

    def own_environment(self, path: str) -> EnvironmentDescription | None:
        """Return the build's version of an environment file."""
        return self._environment(path, self._commit)

    def environment_versions(self, path: str) -> Iterator[tuple[str, EnvironmentDescription]]:
        """Yield the versions of an environment file on the policy's branch and before the build, newest first."""
        search = ("log", "--format=%H", f"--max-count={_MAX_VERSIONS}", self._ref, self._commit, "--")
        files, bases_at = {path}, cache(base_files_at)
        while True:  # an edit of a base file is a version too, and each version can have other base files
            commits = git_output(Path(), *search, *(f":(literal){file}" for file in sorted(files))).split()
            if not (added := {base for commit in commits for base in bases_at(path, commit)} - files):
                break
            files |= added
        for commit in commits:
            if (version := self._environment(path, commit)) is not None:
                yield commit, version
        for commit in commits if len(files) > 1 else ():
            yield from ((commit, version) for version in mixed_versions(path, self._commit, commit))

    def environment_changes(self) -> tuple[EnvironmentChange, ...]:
        """Return the environment files that the policy's branch has edited, renamed, added or deleted since the build."""
        return self._versions.changes(self._commit, self._ref)

    def with_env_option(self, defined: DefinedScenario, path: str) -> DefinedScenario:
        """Return a required scenario with the list of files to restore from git before it is rerun with ``--env path``."""
        return self._restores().with_env_option(defined, path, self._listed_path(path, defined.commit))

    def find_committed(self, recorded: RecordedScenarios, scenario: str, branch: str) -> CommittedScenario | None:
        """Return how a git branch defines a scenario that was run, and its environment, or None if the branch lacks it."""
        if (found := self.files(branch).find(scenario, file=recorded.file)) is None:
            return None
        used = recorded.environments.get(scenario)
        if found.file != recorded.file.removeprefix("./") and scenario in recorded.scenarios:
            found = closest_definition(self.files(branch).variants(scenario), recorded.scenarios[scenario], used)
        environment = self._required_environment(recorded, used, found) if used is not None else None
        source = self._source(branch)
        refs = {self._source("").commit: self._ref, source.base: source.unlisted}
        refs |= dict.fromkeys((source.commit, *source.shared), source.ref)
        own = found.commit == self._commit and found.commit not in refs  # a scenario that the build added
        where = f"at {'the build' if own else refs.get(found.commit, source.ref)}, {found.commit[:12]}"
        scripts = self._required_scripts(recorded, used, found) if recorded.scripts else {}
        required = self._scenario_in(found, used)
        return CommittedScenario(where=where, scenario=required, environment=environment, scripts=scripts)

    def _scenario_in(self, defined: DefinedScenario, environment: EnvironmentDescription | None) -> Scenario:
        """Return a scenario as a run in this environment reads it: isolated networks change the default ``need`` of a probe."""
        from meshkit_chaos.scenario.yaml_file_loaders import load_scenarios  # noqa: PLC0415  # start-up time

        if environment is None or not environment.network:
            return defined.scenario
        key = (defined.commit, defined.file, environment.path)
        if key not in self._isolated:
            data = read_committed_file(Path(), defined.commit, f"./{defined.file}") or b""
            self._isolated[key] = load_scenarios(data, path=defined.file, environment=environment).value
        scenarios = file.scenarios if (file := self._isolated[key]) else ()
        return next((one for one in scenarios if one.id == defined.scenario.id), defined.scenario)

    def _required_scripts(
        self, recorded: RecordedScenarios, used: EnvironmentDescription | None, definition: DefinedScenario
    ) -> dict[str, str]:
        """Return the digests that a run's scripts must have. Scripts are found from the directory of an environment file."""
        path = "" if recorded.default_environment or used is None else self._listed_path(used.path, definition.commit)
        chosen = self._environment(path, definition.commit)
        environment = chosen or self._environment(definition.environment, definition.commit) or used
        if environment is None:
            return {}
        own = self.own_environment(used.path if used else "") or self.own_environment(definition.built_environment)
        return required_script_digests(definition.scenario, environment, definition.commit, own=own, build=self._commit)

    def _required_environment(
        self, recorded: RecordedScenarios, used: EnvironmentDescription, definition: DefinedScenario
    ) -> EnvironmentDescription | None:
        """Return the environment file in git that a run's environment, ``used``, must be at least as strict as.

        ``--env`` is the operator's choice. But a build cannot relax its limits by naming another environment in its scenario
        file.
        """
        file = os.path.normpath(recorded.file)
        of_repository = file == definition.file or self.build_has_file(file)
        named = self._environment(definition.environment, definition.commit) if definition.environment else None
        if recorded.default_environment and of_repository and named is not None:
            required: EnvironmentDescription | None = named
        else:
            required = self._environment(self._listed_path(used.path, definition.commit), definition.commit)
        if required is not None and self._policy.environments.required:  # a release branch may adopt the policy's class name
            current = self._environment(self._listed_path(used.path, self._ref), self._ref)
            if current is not None and current.class_name == used.class_name and definition.commit != self._source("").commit:
                required = structs.replace(required, class_name=used.class_name)
        return required and structs.replace(required, path=used.path)

    def _listed_path(self, path: str, commit: str) -> str:
        """Return the path that the build's environment file has in a commit. Only projects that list files follow renames."""
        return self._versions.path_at(path, self._commit, commit) if self._policy.environments.required else path

    def find_deleted(self, scenario: str, file: str) -> DefinedScenario | None:
        """Return the last version of a scenario that ``file`` once had, with the files that a rerun needs.

        Reviewed versions come first, because a pull request may have relaxed the scenario.
        """
        options = ("--full-history", "--format=%H", f"--max-count={_MAX_RELABELS}", "--", f":(literal){file}")
        commits = (commit for refs in (self._ref, "--all") for commit in git_output(Path(), "log", refs, *options).split())
        versions = (one for commit in commits for one in self._scenarios_at(commit))
        found = next((one for one in versions if (one.file, one.scenario.id) == (os.path.normpath(file), scenario)), None)
        return self._restores().plan_restores([found])[0] if found is not None else None

    def later_labels(self, results: Sequence[PastScenario]) -> Iterator[PastScenario]:
        """Yield the tags, modules and severities that the policy's branch has given to scenarios since the build."""
        current = self._scenarios_at(self._source("").commit)
        paths = dict.fromkeys((*(f":(literal){one.file}" for one in current), *_deleted_files([self._ref])))
        since = f"^{self._commit}" if self._commit else f"--since=@{min(result.at for result in results) // 10**9}"
        search = ("log", "--format=%H", f"--max-count={_MAX_RELABELS}", self._ref, since, "--", *paths)
        for commit in git_output(Path(), *search).split() if paths else ():
            yield from (definition.labels for definition in self._scenarios_at(commit))

    def _find_limit_source(self, branch: str) -> LimitSource:
        """Return the commit whose scenario files set the objectives' limits for a build on ``branch``."""
        return find_limit_source(self._policy, self._ref, branch=branch, commit=self._commit, folder=self._folder)

    def _collect_scenario_files(self, branch: str) -> ScenarioFiles:
        """Collect from git the scenarios that the gate requires of a build on ``branch``.

        They are the scenarios of the commit that sets the objectives' limits, and any that the build or its branch added.
        """
        source = self._source(branch)
        defined = self._scenarios_at(source.commit)
        for commit in source.shared:
            defined = self._with_stricter_versions(defined, self._scenarios_at(commit))
        if source.unlisted:
            defined = self._with_backported_objectives(defined, self._scenarios_at(source.additions))
        added = _exclude_known(self._scenarios_at(source.base), _scenario_ids(defined))
        inherited = _scenario_ids(self._scenarios_at(source.fork)) if source.additions else set()
        added += _exclude_known(self._scenarios_at(source.additions), _scenario_ids((*defined, *added)) | inherited)
        defined += self._with_trunk_versions(added) if source.unlisted else added
        if lacking := {name for one in self._policy.requirements for name in explicit_scenarios(one)} - _scenario_ids(defined):
            trunk = (one for one in self._scenarios_at(self._source("").commit) if one.scenario.id in lacking)
            defined += _exclude_known(trunk, _scenario_ids(defined))
        where = f"{source.ref} at {source.commit[:12]}"
        tip = self._source("").commit
        places = [(source.commit, where), (source.additions, "the build")]
        if any(map(depends_on_names, self._policy.requirements)):  # the policy uses the ids and labels of its own branch
            places.append((tip, f"{self._ref} at {tip[:12]}"))
        invalid_in, invalid = next(
            ((place, paths) for commit, place in places if (paths := self._invalid_files(commit))), ("", ())
        )
        on_trunk = self._scenarios_at(tip) if tip != source.commit else []
        return ScenarioFiles(
            where=where,
            why=source.why,
            defined=self._restores().plan_restores(defined),
            invalid=invalid,
            invalid_in=invalid_in,
            unlisted=source.unlisted,
            unknown=source.unknown or (self._unfetched if defined else None),
            renames=self._find_past_renames(source, (*defined, *on_trunk)),
            on_trunk=tuple(on_trunk),
            unmatched=self._unmatched_file_patterns(),
            of_build=tuple(self._loaded(self._commit)) if self._commit else (),
            moved=self._files_gone_from_trunk() if self._policy.nightly else {},
        )

    def _with_stricter_versions(
        self, earlier: Sequence[DefinedScenario], later: Sequence[DefinedScenario]
    ) -> list[DefinedScenario]:
        """Combine the scenarios of two commits of the policy's branch, so that the later one can only tighten the earlier.

        If each version is stricter in some respect, the later one applies unless it is less strict than today's.
        """
        today = self._scenarios_at(self._source("").commit)

        def choose(old: DefinedScenario) -> DefinedScenario:
            """Return the stricter version of a scenario of the earlier commit."""
            new = self._find_version(old, among=later)
            if new is None or not self._is_less_strict(old, than=new):
                return old
            current = self._find_version(new, among=today) or old
            return old if self._is_less_strict(new, than=old) and self._is_less_strict(new, than=current) else new

        chosen = {(one.file, one.scenario.id): one for one in map(choose, earlier)}
        return [*chosen.values(), *_exclude_known(later, _scenario_ids((*earlier, *chosen.values())))]

    def _find_version(self, definition: DefinedScenario, *, among: Sequence[DefinedScenario]) -> DefinedScenario | None:
        """Return a scenario's version among those of a commit of the policy's branch, even if it was renamed there."""
        files, name = ScenarioFiles(where="", defined=tuple(among)), definition.scenario.id
        found = (files.find(one, file=definition.file) for one in (name, *self._trunk_renames().get(name, ())))
        return next(filter(None, found), None)

    def _find_trunk_renames(self) -> dict[str, tuple[str, ...]]:
        """Map each id that was ever renamed on the policy's branch to the scenario's other ids."""
        tip = self._source("")
        current = self._scenarios_at(tip.commit)
        return related_ids(
            one.labels for one in (*current, *self._find_past_renames(structs.replace(tip, additions=""), current))
        )

    def _is_less_strict(self, definition: DefinedScenario, *, than: DefinedScenario) -> bool:
        """Return whether a scenario, or the environment that its file names, is less strict than another in any respect."""
        required, actual = (self._environment(one.environment, one.commit) for one in (than, definition))
        in_environment = required is not None and actual is not None and find_environment_relaxations(required, actual)
        return bool(in_environment or find_relaxations(than.scenario, definition.scenario))

    def _invalid_files(self, commit: str) -> tuple[str, ...]:
        """Return the paths of a commit's scenario files that do not load."""
        return tuple(path for path, file in self._loaded(commit).items() if file is None) if commit else ()

    def _with_trunk_versions(self, added: Sequence[DefinedScenario]) -> list[DefinedScenario]:
        """Replace scenarios that were backported to a release branch with their versions on the policy's own branch.

        This is for release branches that the policy does not list, which may not set limits of their own.
        """
        trunk = self._scenarios_at(self._source("").commit)
        found = (self._find_version(one, among=trunk) or one for one in added)
        return list({(one.file, one.scenario.id): one for one in found}.values())

    def _with_backported_objectives(
        self, defined: Sequence[DefinedScenario], built: Sequence[DefinedScenario]
    ) -> list[DefinedScenario]:
        """Use the policy branch's version of each scenario to which the build has added an objective that the policy names.

        Otherwise a release branch that the policy does not list would set that objective's limit.
        """
        named = {name for requirement in self._policy.requirements for name in requirement.objectives}
        trunk = self._scenarios_at(self._source("").commit) if named else []

        def choose(old: DefinedScenario) -> DefinedScenario:
            own, current = (self._find_version(old, among=among) for among in (built, trunk))
            if own is None or current is None:
                return old
            before, now, wanted = ({objective.id for objective in one.scenario.objectives} for one in (old, own, current))
            return current if (named & now & wanted) - before else old

        return list(map(choose, defined)) if named else list(defined)

    def _unmatched_file_patterns(self) -> tuple[str, ...]:
        """Return the entries of the policy's ``files`` that match no scenario file."""
        if not self._policy.files or not (trunk := self._source("").commit):
            return ()
        top = Path(git_output(self._folder, "rev-parse", "--show-toplevel"))
        tracked = git_output(top, "ls-files", "-z", "--", *_SUFFIXES).split("\0")
        globs = (one for one in self._policy.files if not PurePath(one).is_absolute() and "**" not in one)
        on_disk = {str(path.relative_to(top)) for one in globs for path in top.glob(one)}
        names = {*self._candidate_files(trunk), *on_disk.difference(tracked)}  # generated files and submodules are not in git
        return tuple(
            pattern for pattern in self._policy.files if not any(_matches_any_glob(name, (pattern,)) for name in names)
        )

    def _find_past_renames(self, source: LimitSource, defined: Iterable[DefinedScenario]) -> tuple[DefinedScenario, ...]:
        """Search the git history for renamed scenarios, which declare their former id with the YAML key ``was``.

        In this way, a rename still counts after the key was removed or moved.
        """
        tips = [*filter(None, (source.commit, source.additions, self._source("").commit))]
        paths = dict.fromkeys((*(f":(literal){one.file}" for one in defined), *_deleted_files(tips)))
        search = (
            "log",
            "--format=%H",
            "--full-history",
            f"--max-count={_MAX_RENAMES}",
            "-G",
            _WAS_PATTERN,
            *tips,
            "--",
            *paths,
        )
        commits = git_output(Path(), *search).split() if paths else ()
        return tuple(one for commit in commits for one in self._scenarios_at(commit) if one.was)

    def _scenarios_at(self, commit: str) -> list[DefinedScenario]:
        """Return the scenarios in a commit's valid scenario files."""
        found: list[DefinedScenario] = []
        for path, file in self._loaded(commit).items() if commit else ():
            if file is not None:
                environment = os.path.normpath(Path(path).parent / file.environment) if file.environment else ""
                define = partial(DefinedScenario, file=path, commit=commit, environment=environment)
                found += (define(scenario=one, was=file.was.get(one.id, "")) for one in file.scenarios)
        return found

    def named_environments(self, commit: str) -> frozenset[str]:
        """Return the environment files that a commit's scenario files name, or none if git does not know the commit."""
        return frozenset(one.environment for one in self._scenarios_at(full_hash(commit, self._folder)))

    def changed_files(self, commit: str, other: str) -> tuple[str, ...] | None:
        """Return the files that differ between two commits or trees, or None if git does not know both."""
        commits = [tree_hash(name, self._folder) for name in (commit, other)]
        if not all(commits):
            return None
        names = git_output(self._folder, "diff", "--name-only", "--no-renames", "--no-relative", "-z", *commits)
        return tuple(filter(None, names.split("\0")))

    def _load_scenario_files(self, commit: str) -> dict[str, ScenarioFile | None]:
        """Load a commit's scenario files, by path relative to the working directory. An invalid file maps to None."""
        from meshkit_chaos.scenario.yaml_file_loaders import load_scenarios  # noqa: PLC0415  # a gate without git reads no scenarios

        top = Path(git_output(self._folder, "rev-parse", "--show-toplevel"))
        loaded = {}
        for name in self._candidate_files(commit):
            data, path = read_committed_file(self._folder, commit, name) or b"", os.path.relpath(top / name)
            if is_meant_as_scenario_file(name, data):
                loaded[path] = load_scenarios(data, path=path).value
        return loaded

    def _candidate_files(self, commit: str) -> list[str]:
        """Return the paths at a commit that may be scenario files and that the policy's ``files`` select."""
        found = git_output(
            self._folder, "grep", "--full-name", "-lzFw", "-e", "objectives", "-e", "scenarios", commit, "--", *_SUFFIXES
        )
        usual = git_output(self._folder, "ls-tree", "--full-name", "--name-only", "-z", commit, "--", _DEFAULT_NAME)
        listed = (*f"{usual}\0{found}".split("\0"), *self._binary_files(commit))
        names = dict.fromkeys(name.removeprefix(f"{commit}:") for name in listed if name)
        patterns = self._policy.files or ("*",)
        unlisted = [name for name in names if not _matches_any_glob(name, patterns)]
        moved = self._moved_since(commit) if unlisted else {}
        rewritten = self._find_rewritten_files(commit, [name for name in unlisted if name not in moved])
        return [
            name
            for name in names
            if name not in unlisted or name in rewritten or _matches_any_glob(moved.get(name, name), patterns)
        ]

    def _find_rewritten_files(self, commit: str, names: Sequence[str]) -> set[str]:
        """Return the files of a commit whose scenarios the policy's branch has since moved to a new, listed file.

        Git recognises a move only while the two files are similar, so these are recognised by a scenario id.
        """
        from meshkit_chaos.scenario.yaml_file_loaders import load_scenarios  # noqa: PLC0415  # start-up time

        if not names or (tip := self._source("").commit) in ("", commit):
            return set()
        options = ("--name-status", "--no-renames", "--no-relative", "-z")
        words = git_output(self._folder, "diff", *options, f"{commit}...{tip}", "--", *_SUFFIXES).split("\0")
        status = dict(zip(words[1::2], words[::2], strict=False))
        if not (deleted := [name for name in names if status.get(name) == "D"]):
            return set()
        top = Path(git_output(self._folder, "rev-parse", "--show-toplevel"))
        added = {os.path.relpath(top / name) for name, letter in status.items() if letter == "A"}
        ids = {name for one in self._scenarios_at(tip) if one.file in added for name in (one.scenario.id, one.was)}
        texts = {name: read_committed_file(self._folder, commit, name) or b"" for name in deleted}
        files = {name: load_scenarios(text, path=name).value for name, text in texts.items()}
        return {name for name, file in files.items() if file is not None and any(one.id in ids for one in file.scenarios)}

    def _binary_files(self, commit: str) -> list[str]:
        """Return the YAML and JSON files that git treats as binary, such as UTF-16, in which it cannot search for words."""
        every, text = (
            git_output(self._folder, "grep", "--full-name", "-lz", option, "-e", "", commit, "--", *_SUFFIXES).split("\0")
            for option in ("--text", "-I")
        )
        return sorted(set(every) - set(text))

    def _files_gone_from_trunk(self) -> dict[str, str]:
        """Map the build's YAML and JSON files that the default branch no longer has to their new paths there.

        A file that was deleted maps to an empty string.
        """
        if not self._commit or not (tip := self._source("").commit):
            return {}
        deleted = ("diff", "--name-only", "--no-renames", "--diff-filter=D", "--no-relative", "-z", self._commit, tip)
        names = filter(None, git_output(self._folder, *deleted, "--", *_SUFFIXES).split("\0"))
        top, moved = Path(git_output(self._folder, "rev-parse", "--show-toplevel")), self._moved_since(self._commit)
        return {os.path.relpath(top / name): os.path.relpath(top / moved[name]) if name in moved else "" for name in names}

    def _moved_since(self, commit: str) -> dict[str, str]:
        """Map the files that moved on the policy's branch since a commit to their new paths.

        The policy lists the new paths, not those of a release branch.
        """
        renames = ("diff", "--name-status", "--find-renames", "--diff-filter=R", "--no-relative", "-z")
        words = git_output(self._folder, *renames, commit, self._source("").commit, "--", *_SUFFIXES).split("\0")
        return dict(zip(words[1::3], words[2::3], strict=False))


def _deleted_files(tips: Sequence[str]) -> list[str]:
    """Return git pathspecs for the files most recently deleted or moved in the history of the commits ``tips``.

    Only files that may have been scenario files are included.
    """
    search = ("log", "--format=", "--name-only", "-z", "--no-renames", "--no-relative", "--diff-filter=D")
    names = git_output(Path(), *search, f"--max-count={_MAX_MOVES}", *tips, "--", *_SUFFIXES).split("\0") if tips else ()
    return [f":(top,literal){name}" for name in names if name][:_MAX_MOVES]


def _matches_any_glob(name: str, patterns: Iterable[str]) -> bool:
    return any(fnmatchcase(name, pattern.removeprefix("./")) for pattern in patterns)


def _scenario_ids(defined: Iterable[DefinedScenario]) -> set[str]:
    """Return the ids of the given scenario definitions."""
    return {one.scenario.id for one in defined}


def _exclude_known(defined: Iterable[DefinedScenario], known_ids: set[str]) -> list[DefinedScenario]:
    """Return the scenarios whose current and former ids are both missing from ``known_ids``."""
    return [one for one in defined if known_ids.isdisjoint((one.scenario.id, one.was))]


def is_meant_as_scenario_file(name: str, data: bytes) -> bool:
    """Return whether the gate reads a file as a scenario file, and stays closed if that file does not load."""
    return PurePath(name).name == _DEFAULT_NAME or sum(not key.search(data.replace(b"\0", b"")) for key in _SCENARIO_KEYS) <= 1
