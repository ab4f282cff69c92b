"""Planning of the files that a checkout of the build needs from a later commit to run the required scenarios."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from fnmatch import fnmatchcase
from functools import cache
from itertools import chain
from pathlib import Path
from typing import Final

from msgspec import structs

from meshkit_chaos.gate.committed_scripts import committed_script_digests, path_beside, required_script_digests
from meshkit_chaos.gate.environment_file_diff import changed_settings, describe_missing_tooling, runs_same_programs
from meshkit_chaos.gate.environment_versions import base_files_at, restore_keeps_settings
from meshkit_chaos.gate.git_access import follow_links
from meshkit_chaos.gate.scenario_definition_types import DefinedScenario
from meshkit_chaos.gate.scenario_strictness import find_environment_relaxations, find_relaxations
from meshkit_chaos.git import git_output, read_committed_file
from meshkit_chaos.plan.upgrade_steps import has_upgrade
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription

EnvironmentLoader = Callable[[str, str], EnvironmentDescription | None]
"""Loads the environment file at a path and a commit."""

_WORD: Final = re.compile(r"(?:\$\{[^{}\s]+\}|[\w./@+-])+")
_PLACEHOLDER: Final = re.compile(r"\$\{[^{}\s]+\}")


class RestorePlanner:
    """A planner of the files to restore from a later git commit, so that an older build can run the required scenarios.

    ``build`` is the build's full hash, or empty if git does not know it. ``built`` are the build's own scenarios.
    """

    def __init__(self, build: str, built: Sequence[DefinedScenario], environment: EnvironmentLoader) -> None:
        self._build, self._built, self._environment = build, built, environment
        self._same_file = {(one.file, one.scenario.id): one for one in built}
        self._same_id = {one.scenario.id: one for one in built}
        self._text, self._changes, self._needs = (
            cache(_read_text_at),
            cache(self._diff_from_build),
            cache(self._find_environment_needs),
        )
        self._scripts = cache(self._changed_scripts)
        self._follow_links = cache(follow_links)
        self._former_paths = cache(self._find_former_paths)

    def plan_restores(self, defined: Sequence[DefinedScenario]) -> tuple[DefinedScenario, ...]:
        """Return the required scenarios, each with the files that a suggested command must restore."""
        restored = {(one.file, one.commit) for one in defined if self._differs_from_build(one)}
        in_build = {name: one.file for name, one in self._same_id.items()} if self._build else None

        def plan(scenario: DefinedScenario) -> DefinedScenario:
            """Return one required scenario with the files that the build's checkout must restore from git to run it."""
            # Restoring a file from one commit removes the scenarios that another commit added to it.
            restore = self._differs_from_build(scenario) or any(
                file == scenario.file and commit != scenario.commit for file, commit in restored
            )
            same = self._find_in_same_file(scenario)
            files = {scenario.scenario.id: same.file} if same is not None else in_build
            scenario = structs.replace(scenario, restore=restore, stricter=self._is_stricter(scenario), in_build=files)
            required, own = self._environment(scenario.environment, scenario.commit), self._find_build_environment(scenario)
            scenario = structs.replace(
                scenario,
                environment_class=required.class_name if required else "",
                built_environment=own,
                is_real=required is not None and required.simulated is None,
                looser=self._is_looser(scenario),
                runs_commands=_runs_commands(scenario, required),
            )
            scenario = _with_build_facts(scenario, (own and self._environment(own, self._build)) or required)
            return self._with_link_targets(self._with_scripts(self._with_environment_needs(scenario, own)))

        return tuple(map(plan, defined))

    def with_env_option(self, defined: DefinedScenario, path: str, required_path: str) -> DefinedScenario:
        """Return a required scenario with the files to restore from git before it is run with ``--env path``.

        ``required_path`` is that file's path in the scenario's commit.
        """
        required, own = self._environment(required_path, defined.commit), self._environment(path, self._build)
        weaker = required is not None and own is not None and bool(find_environment_relaxations(required, own))
        weaker = weaker or bool(self._outdated_scripts(defined, required, path))
        if required is None and own is not None and path == defined.own_environment:  # the file has moved since the build
            return defined
        defined = structs.replace(
            defined, environment=required_path, needs=(), copies=(), own_environment="", lacks=(), copy_of=""
        )
        defined = structs.replace(
            _with_build_facts(defined, own or required),
            environment_class=required.class_name if required else "",
            runs_commands=_runs_commands(defined, required),
        )
        defined = structs.replace(
            defined, broken_environment="", restore=defined.restore or weaker, stricter=defined.stricter or weaker
        )
        defined = self._with_scripts(self._with_environment_needs(defined, path if own is not None else ""))
        if required_path != path and required_path in defined.needs:
            defined = structs.replace(defined, copies=(*defined.copies, (required_path, path)))
        return self._with_link_targets(defined)

    def _outdated_scripts(
        self, defined: DefinedScenario, required: EnvironmentDescription | None, used_path: str
    ) -> tuple[str, ...]:
        """Return the scenario's scripts that the build lacks, or has in another version, beside the file ``used_path``."""
        if required is None or self._build in ("", defined.commit):
            return ()
        used = self._environment(used_path, self._build)
        wanted = required_script_digests(defined.scenario, required, defined.commit, own=used, build=self._build)
        own = committed_script_digests(defined.scenario, structs.replace(required, path=used_path), self._build)
        return tuple(path_beside(required.path, path) for path, digest in wanted.items() if own.get(path) != digest)

    def _with_scripts(self, defined: DefinedScenario) -> DefinedScenario:
        """Add the outdated scripts to the files to restore, and copy restored files to where the run looks for them."""
        if not defined.restore or (required := self._environment(defined.environment, defined.commit)) is None:
            return defined
        used_path = defined.own_environment or defined.environment
        outdated = self._outdated_scripts(defined, required, used_path)
        needs = tuple(dict.fromkeys((*defined.needs, *outdated)))
        targets = ((path, path_beside(used_path, os.path.relpath(path, Path(required.path).parent))) for path in needs)
        copies = tuple(
            (path, target)
            for path, target in targets
            if path != target and (path in outdated or not self._text(target, self._build))
        )
        needs += tuple(self._follow_links(defined.commit, path)[-1] for path in outdated)
        changed = tuple(path for path in defined.changed_scripts if path not in outdated)
        return structs.replace(defined, needs=needs, copies=copies, changed_scripts=changed)

    def _with_link_targets(self, defined: DefinedScenario) -> DefinedScenario:
        """Add the targets of symbolic links to the files to restore, because restoring a link changes no content."""
        if not defined.restore:
            return defined
        needs: list[str] = []
        for path in (*defined.needs, defined.file):
            *links, target = self._follow_links(defined.commit, path)
            # The build's version of any other target may hold settings.
            replace = not links or path in (defined.file, defined.environment) or not self._text(target, self._build)
            needs += (*links, target) if replace else links
        return structs.replace(defined, needs=tuple(one for one in dict.fromkeys(needs) if one != defined.file))

    def _differs_from_build(self, defined: DefinedScenario) -> bool:
        """Return whether the build lacks a required scenario or has another version of it."""
        own = self._same_file.get((defined.file, defined.scenario.id))
        return (
            own is None
            or (own.scenario, own.environment) != (defined.scenario, defined.environment)
            or self._is_stricter(defined)
        )

    def _is_stricter(self, defined: DefinedScenario) -> bool:
        """Return whether the required scenario is so much stricter that a run of the build's version would not count.

        A tighter time limit alone does not matter, because it can be applied to the measured time.
        """
        own = self._find_in_same_file(defined) or self._same_id.get(defined.scenario.id)
        if own is None or defined.commit == self._build:
            return False
        required, present = (self._environment(each.environment, each.commit) for each in (defined, own))
        if required is not None and (present is None or find_environment_relaxations(required, present)):
            return True
        if self._outdated_scripts(defined, required, own.environment):
            return True
        return any(not easing.objective for easing in find_relaxations(defined.scenario, own.scenario))

    def _is_looser(self, defined: DefinedScenario) -> bool:
        """Return whether the required scenario is less strict in any way than the build's version."""
        own = self._find_in_same_file(defined) or self._same_id.get(defined.scenario.id) or self._same_id.get(defined.was)
        return own is not None and bool(find_relaxations(own.scenario, defined.scenario))

    def _find_build_environment(self, defined: DefinedScenario) -> str:
        """Return the path of the build's environment file for the system that a scenario tests. Empty if it has none."""
        required = self._environment(defined.environment, defined.commit)
        if required is None:
            return ""
        earlier = (other.environment for other in self._built if other.scenario.id in (defined.scenario.id, defined.was))
        candidates = chain((defined.environment,), self._moved_environments(defined), earlier)
        if certain := next((path for path in candidates if self._environment(path, self._build)), ""):
            return certain
        paths = dict.fromkeys(other.environment for other in self._built)
        others = {path: own for path in paths if (own := self._environment(path, self._build)) is not None}
        moved = [path for path in others if not self._environment(path, defined.commit)]
        alike = [path for path, own in others.items() if runs_same_programs(own, required)]
        return min((*moved, *alike), key=lambda path: len(find_environment_relaxations(required, others[path])), default="")

    def _moved_environments(self, defined: DefinedScenario) -> Iterator[str]:
        """Yield the build's paths of a scenario's environment file if it has moved, the most certain first.

        The scenario file is the better guide, because git may confuse environment files that are nearly equal.
        """
        file = self._former_file(defined)
        named = (one.environment for one in self._built if one.file == file)
        yield from (path for path in named if not self._environment(path, defined.commit))
        yield self._former_paths(defined.commit).get(defined.environment, "")

    def _former_file(self, defined: DefinedScenario) -> str:
        """Return the path that a scenario's file has in the build."""
        if any(one.file == defined.file for one in self._built):
            return defined.file
        return self._former_paths(defined.commit).get(defined.file, defined.file)

    def _find_in_same_file(self, defined: DefinedScenario) -> DefinedScenario | None:
        """Return the build's version of a scenario in the same file, which may have moved since."""
        return self._same_file.get((self._former_file(defined), defined.scenario.id))

    def _find_former_paths(self, commit: str) -> dict[str, str]:
        """Map each file that moved between the build and a commit to its path in the build."""
        if self._build in ("", commit):
            return {}
        top = git_output(Path(), "rev-parse", "--show-toplevel")
        options = ("--name-status", "--find-renames", "--no-relative", "--diff-filter=R", "-z")
        words = git_output(Path(), "diff", *options, self._build, commit).split("\0")
        old, new = ([os.path.relpath(Path(top, name)) for name in words[start::3]] for start in (1, 2))
        return dict(zip(new, old, strict=False))

    def _with_environment_needs(self, defined: DefinedScenario, own_path: str) -> DefinedScenario:
        """Return a scenario with the environment files, keys and scripts that the build's checkout needs for it."""
        if not self._build or defined.commit == self._build or not defined.restore:
            return defined
        if broken := self._find_broken_environment(defined):  # the later version has other settings, and cannot replace it
            scripts = self._added_files(defined.file, defined.commit)
            return structs.replace(defined, needs=scripts, own_environment=broken, broken_environment=broken)
        needs, own_environment, lacks = self._needs(defined.file, defined.commit, defined.environment, own_path)
        if own_environment and self._is_additional(defined, own_environment, lacks=bool(lacks)):
            required, own = self._environment(defined.environment, defined.commit), self._environment(own_path, self._build)
            if required is not None and own is not None and self._can_replace(own, required, defined.commit):
                files = self._with_bases(defined.environment, defined.commit, same_settings=True)
                needs = tuple(dict.fromkeys((*files, *needs, *self._added_files(defined.environment, defined.commit))))
                own_environment, lacks = "", ()
            else:
                defined, own_environment = structs.replace(defined, copy_of=own_environment), defined.environment
        changed = self._scripts(
            defined.file, defined.commit, defined.environment if lacks or defined.environment in needs else ""
        )
        bases = base_files_at(defined.environment, defined.commit) if lacks else ()
        return structs.replace(
            defined, needs=needs, own_environment=own_environment, lacks=lacks, changed_scripts=changed, base_files=bases
        )

    def _find_broken_environment(self, defined: DefinedScenario) -> str:
        """Return the path of the build's environment file for a scenario if it does not load, or else an empty string."""
        if self._environment(defined.environment, defined.commit) is None:
            return ""
        named = [one.environment for one in self._built if one.scenario.id in (defined.scenario.id, defined.was)]
        paths = [defined.environment] if self._text(defined.environment, self._build) else list(filter(None, named))
        return "" if any(self._environment(path, self._build) for path in paths) else next(iter(paths), "")

    def _is_additional(self, defined: DefinedScenario, own_path: str, *, lacks: bool) -> bool:
        """Return whether a scenario's environment file was added beside the build's, which then cannot stand in for it.

        The build's file is still held to its own version in git, and a run in it counts for the scenario that names it.
        """
        same_id = self._same_id.get(defined.scenario.id)
        shares_id = same_id is not None and same_id.file != defined.file and self._text(same_id.file, defined.commit)
        return own_path != defined.environment and bool((lacks or shares_id) and self._environment(own_path, defined.commit))

    def _changed_scripts(self, file: str, commit: str, path: str) -> tuple[str, ...]:
        """Return the scripts and other files that a scenario uses and that were modified between the build and ``commit``.

        They are named by the scenario ``file``, or by the actions and checks of the environment file at ``path``.
        """
        changed = self._referenced_files(self._text(file, commit), file, commit, status="M")
        if (required := self._environment(path, commit)) is not None:
            clients = [one for one in required.clients if not one.once]
            commands = repr((required.levers, required.named_levers, required.roles, required.observe, clients))
            changed += self._referenced_files(commands, path, commit, status="M")
        return tuple(dict.fromkeys(changed))

    def _find_environment_needs(
        self, file: str, commit: str, path: str, own_path: str
    ) -> tuple[tuple[str, ...], str, tuple[str, ...]]:
        """Work out what the build's checkout needs in order to run the version of a scenario ``file`` at ``commit``.

        ``path`` is the environment file at that commit, and ``own_path`` is the build's. Returns the files to restore from git,
        the build's environment file to use, and the keys to copy into that file. The build's settings of the system under test
        are never replaced.
        """
        required, own = self._environment(path, commit), self._environment(own_path, self._build)
        scripts = self._added_files(file, commit)
        if required is None:
            return scripts, "", ()
        if own is None:
            return (*self._with_bases(path, commit, same_settings=False), *scripts, *self._added_files(path, commit)), "", ()
        lacks = describe_missing_tooling(required, own, self._text(file, commit))
        if lacks:
            used = self._added_files(own_path, commit, text_at=self._build)  # an optional file would change the system
            scripts += tuple(name for name in self._added_files(path, commit) if name not in (*used, *scripts))
        scripts += self._changed_exposition_file(required, commit, exclude=scripts) if path == own_path else ()
        if path == own_path and not lacks:
            return scripts, "", ()
        if lacks and Path(path).parent == Path(own_path).parent and self._can_replace(own, required, commit):
            return (*self._with_bases(path, commit, same_settings=True), *scripts), "", ()
        return scripts, own_path, lacks

    def _changed_exposition_file(
        self, required: EnvironmentDescription, commit: str, *, exclude: Iterable[str]
    ) -> tuple[str, ...]:
        """Return the path of an environment's saved sample of ``/metrics`` output if that file changed since the build.

        The tuple is empty otherwise, or if the path is in ``exclude``. Queries are checked against the saved sample, so a newer
        scenario needs the newer one.
        """
        if required.metrics is None or not required.metrics.exposition:
            return ()
        page = os.path.normpath(Path(required.path).parent / required.metrics.exposition)
        return (page,) if page in self._changes(commit) and page not in exclude else ()

    def _added_files(self, file: str, commit: str, *, text_at: str = "") -> tuple[str, ...]:
        """Return the files that a YAML file names and the build lacks, such as the script of a probe or a custom action."""
        bases = base_files_at(file, text_at or commit)
        text = "\n".join(self._text(one, text_at or commit) for one in (file, *bases))
        return tuple(one for one in self._referenced_files(text, file, commit, status="A") if one not in bases)

    def _can_replace(self, own: EnvironmentDescription, required: EnvironmentDescription, commit: str) -> bool:
        """Return whether restoring a commit's environment changes no settings, even in others that share its base files."""
        if changed_settings(own, required):
            return False
        return restore_keeps_settings(self._build, self._with_bases(required.path, commit, same_settings=True), commit)

    def _with_bases(self, path: str, commit: str, *, same_settings: bool) -> tuple[str, ...]:
        """Return an environment file to restore, with its base files that the build lacks or has in another version.

        The build's version of a base file is replaced only if that is known to leave the ``same_settings``.
        """
        statuses = ("A", "M") if same_settings else ("A",)
        return (path, *(one for one in base_files_at(path, commit) if self._changes(commit).get(one) in statuses))

    def _referenced_files(self, text: str, file: str, commit: str, *, status: str) -> tuple[str, ...]:
        """Return the files mentioned in ``text`` that were added or modified between the build and ``commit``.

        ``status`` is git's letter for the kind of change, A or M. ``text`` comes from ``file``, and its paths are relative to
        that file. Environment files are left out.
        """
        changed = [name for name, letter in self._changes(commit).items() if letter == status and name != file]
        words = {word.removeprefix("${environment.dir}/") for word in _WORD.findall(text)}
        globs = {_PLACEHOLDER.sub("*", word) for word in words}
        patterns = {os.path.normpath(Path(file).parent / one) for one in globs if one.rpartition("/")[2].strip("*")}
        wild = [one for one in patterns if "*" in one]
        found = (name for name in changed if name in patterns or any(fnmatchcase(name, one) for one in wild))
        return tuple(name for name in found if self._environment(name, commit) is None)

    def _diff_from_build(self, commit: str) -> dict[str, str]:
        """Map each file that was added or modified between the build and a commit to git's status letter."""
        top = git_output(Path(), "rev-parse", "--show-toplevel")
        options = ("--name-status", "--no-renames", "--no-relative", "--diff-filter=AM", "-z")
        words = git_output(Path(), "diff", *options, self._build, commit).split("\0")
        return {os.path.relpath(Path(top, name)): status for status, name in zip(words[::2], words[1::2], strict=False)}


def _read_text_at(path: str, commit: str) -> str:
    """Return the text of a file at a commit, or an empty string if git has no such file."""
    return (read_committed_file(Path(), commit, f"./{path}") or b"").replace(b"\0", b"").decode(errors="replace")


def _runs_commands(defined: DefinedScenario, environment: EnvironmentDescription | None) -> bool:
    """Return whether a run of a scenario in an environment needs ``--allow-commands``."""
    from meshkit_chaos.environments.command_allowlist import environment_commands, scenario_commands  # noqa: PLC0415  # start-up time

    scenarios = [defined.scenario]
    return bool(scenario_commands(scenarios) or (environment and environment_commands(environment, used_by=scenarios)))


def _with_build_facts(defined: DefinedScenario, environment: EnvironmentDescription | None) -> DefinedScenario:
    """Record whether ``native build`` is needed, or impossible, in a scenario's environment, and how it upgrades."""
    has_release = environment is not None and bool(environment.upgrade and environment.upgrade.old.release)
    defined = structs.replace(defined, upgrades_from_release=has_release and has_upgrade(defined.scenario))
    builds = environment is not None and any(one.build for one in environment.binaries.values())
    return structs.replace(defined, builds=builds, lacks_binaries=environment is not None and not environment.binaries)
