"""Determines whether the system that a run tests comes from the commit in its label. The gate credits a pass only then."""

from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from msgspec import structs

from meshkit_chaos.base.logs import logger
from meshkit_chaos.environments.binaries.installed import InstalledVersions
from meshkit_chaos.environments.binaries.version_overrides import at_version
from meshkit_chaos.environments.protocol import ChangesVersions
from meshkit_chaos.environments.tested_files.checkout import Checkout, Retest
from meshkit_chaos.environments.tested_files.declarations import matches, source_paths
from meshkit_chaos.environments.tested_files.recording import FilesOfCommit
from meshkit_chaos.plan.upgrades import has_upgrade
from meshkit_chaos.run.builds.native import read_build_report
from meshkit_chaos.run.targets.per_run import RunTarget
from meshkit_chaos.run.targets.persistent import PersistentRunTarget
from meshkit_chaos.run.targets.prebuilt import find_prebuilt, list_images, with_new_image
from meshkit_chaos.scenario.environment.binaries import binaries_used_by
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.registry import is_deployed, is_virtual
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.verdict.tested_files import (
    FileList,
    TestedFiles,
    Unconfirmed,
    describe_mismatch,
    describe_prebuilt,
    differing_paths,
    find_undeclared,
)

EditFinder = Callable[[], tuple[str, ...]]


def identify_tested_files(
    target: RunTarget,
    scenarios: Sequence[Scenario],
    file: str,
    *,
    commit: str,
    built: Path | None,
    deployed: bool | None,
    retest: Retest | None,
) -> tuple[TestedFiles, EditFinder]:
    """Return what a run tests, and a function that finds later edits. Warn if the gate will not credit a pass.

    ``deployed`` is true if the user states that the system is the commit's, and false if the label was merely detected.
    """
    environment = target.description
    is_running = not is_deployed(environment) and not is_virtual(environment)
    unconfirmed: Unconfirmed = "running-system" if commit and is_running and deployed is False else ""
    # Members read their files from the checkout that has the environment file.
    checkouts = filter(None, map(Checkout.containing, (Path(environment.path), Path())))
    if (checkout := next((candidate for candidate in checkouts if candidate.resolve(commit)), None)) is None:
        return _warn(TestedFiles(unconfirmed=unconfirmed)), tuple
    files = FilesOfCommit(
        checkout, checkout.resolve(commit), environment, scenarios, file, supplied=tuple(retest.files) if retest else ()
    )
    test, edited_tests = _list_test(files, environment, scenarios, file)
    tested = TestedFiles(
        test=test,
        edited_tests=edited_tests,
        content=files.read_content(),
        tree=checkout.resolve(commit, "tree"),
        unconfirmed=unconfirmed,
    )
    if is_running:
        return _warn(structs.replace(tested, system=files.shorten(files.committed, files.committed_settings))), tuple
    find_edits: EditFinder = tuple
    if isinstance(target, PersistentRunTarget):
        tested, source = _with_origin(tested, files, target), target.origin.built
    else:
        system = files.system_of(files.commit, files.find_edits())
        tested = _with_system(tested, files, system, files.read_settings(), head=checkout.resolve("HEAD"))
        source, find_edits = read_build_report(built).commit if built else "", files.find_edited_system_files
    if _has_built_binaries(environment) and not (deployed and not source):
        tested = _with_build(tested, files, source)
    # A pipeline builds the commit that it has checked out, and not the one that --build names.
    is_checked_out = retest is None or retest.checkout.resolve("HEAD") == retest.commit
    declared = (*files.project.built_from_commit, *(retest.built_from_commit if retest else ()))
    built_earlier = ("*",) if deployed else declared if is_checked_out else ()
    tested = _with_origins(tested, files, target, scenarios, built_earlier)
    return _warn(tested, third_party=files.project.third_party), find_edits


def _with_origins(
    tested: TestedFiles, files: FilesOfCommit, target: RunTarget, scenarios: Sequence[Scenario], built_earlier: Sequence[str]
) -> TestedFiles:
    """Add, for each scenario, the parts of the system that come from another commit, or from an unknown one."""
    environment = target.description
    checkouts, prebuilt = dict[str, str](), dict[str, tuple[str, ...]]()
    by_version: dict[bool, list[str]] = {}
    for scenario in scenarios:
        by_version.setdefault(has_upgrade(scenario) and bool(environment.upgrade), []).append(scenario.id)
    for is_upgrade, ids in by_version.items():
        version = at_version(environment, "new") if is_upgrade else environment
        images = target.origin.images if isinstance(target, PersistentRunTarget) else list_images(version)
        found = find_prebuilt(files, version, with_new_image(images, environment) if is_upgrade else images)
        if other := found.commit or _find_other_checkout(files, version):
            checkouts |= dict.fromkeys(ids, other)
        if (names := find_undeclared(found.names, built_earlier)) and not is_virtual(environment):
            prebuilt |= dict.fromkeys(ids, names)
    return structs.replace(tested, scenario_checkouts=checkouts, prebuilt=prebuilt)


def _list_test(
    files: FilesOfCommit, environment: EnvironmentDescription, scenarios: Sequence[Scenario], file: str
) -> tuple[FileList, tuple[str, ...]]:
    """List the test in the working directory's checkout, which is where its commands run."""
    here = Checkout.containing(Path())
    if here is not None and here != files.checkout and here.resolve(files.commit):
        files = FilesOfCommit(here, files.commit, environment, scenarios, file)
    return files.list_test()


def _with_system(tested: TestedFiles, files: FilesOfCommit, system: FileList, settings: str, *, head: str) -> TestedFiles:
    """Add a system that came from the commit ``head``, perhaps with edits."""
    edited = files.differences(system, settings)
    is_other_commit = edited and head != files.commit and files.checkout.resolve(head, "tree") != tested.tree
    return structs.replace(
        tested, system=files.shorten(system, settings), edited=edited, checkout=head if is_other_commit else ""
    )


def _with_origin(tested: TestedFiles, files: FilesOfCommit, target: PersistentRunTarget) -> TestedFiles:
    """Add the system that ``env up`` deployed."""
    origin = target.origin
    if not files.checkout.resolve(origin.commit):  # `env up` ran outside this repository, so the label is the user's statement
        return structs.replace(tested, checkout=origin.commit if origin.root == str(files.checkout.root) else "")
    tested = _with_system(tested, files, files.system_of(origin.commit, origin.edited), origin.settings, head=origin.commit)
    declared = files.declared
    read_in_place = (path for path in origin.changed_in_place if not matches(path, (*declared.sources, *declared.stamps)))
    edited = tuple(dict.fromkeys((*tested.edited, *filter(declared.is_system, read_in_place), *_find_upgraded(target))))
    return structs.replace(tested, edited=edited, outdated=bool(edited))


def _find_upgraded(target: PersistentRunTarget) -> Iterator[str]:
    """Yield the binaries that an accepted upgrade has replaced."""
    environment = target.environment
    versions = environment.member_versions if isinstance(environment, ChangesVersions) else None
    for member in environment.state.members if isinstance(versions, InstalledVersions) else ():
        assert isinstance(versions, InstalledVersions)
        running = (versions.state_of(member.name, None) or environment.state).binaries
        yield from (
            name for name, facts in environment.state.binaries.items() if running.get(name, facts).digest != facts.digest
        )


def _has_built_binaries(environment: EnvironmentDescription) -> bool:
    used = binaries_used_by(*environment.members, *environment.dependencies)
    return any(binary.build for name, binary in environment.binaries.items() if name in used)


def _with_build(tested: TestedFiles, files: FilesOfCommit, source: str) -> TestedFiles:
    """Take into account the commit that the binaries were built from."""
    if not files.checkout.resolve(source):
        return structs.replace(tested, unconfirmed="prebuilt-binary")
    if changed := differing_paths(files.committed, files.system_of(source)):
        # A failure of those binaries must not be carried to the commits that share the label's files.
        return structs.replace(tested, checkout=source, edited=tuple(changed), system={})
    return tested


def _find_other_checkout(files: FilesOfCommit, version: EnvironmentDescription) -> str:
    """Return the commit of another checkout whose source the members run instead of the label's, or else ""."""
    # A single member may run another version on purpose.
    shared = {
        name: binary for name, binary in version.binaries.items() if all(name in binaries_used_by(m) for m in version.members)
    }
    for path in map(Path, source_paths(structs.replace(version, binaries=shared))):
        other = Checkout.containing(path.resolve())
        if other is None or other == files.checkout or not other.resolve(files.commit):
            continue
        if any(matches(edited, (other.name_of(path.resolve()),)) for edited in other.list_edits(files.commit)):
            return other.resolve("HEAD")
    return ""


def _warn(tested: TestedFiles, *, third_party: Sequence[str] = ()) -> TestedFiles:
    checkout = tested.checkout or next(iter(tested.scenario_checkouts.values()), "")
    undeclared = find_undeclared(dict.fromkeys(name for names in tested.prebuilt.values() for name in names), third_party)
    mismatch = describe_mismatch(tested.edited, checkout, tested.unconfirmed, outdated=tested.outdated)
    if mismatch := mismatch or (describe_prebuilt(undeclared) if undeclared else None):
        logger.warning(
            f"warning: the gate will not count a pass for the labelled commit, because this run uses {mismatch.cause}; "
            f"{mismatch.hint}"
        )
    return tested
