"""The checks that an upgrade started from the release that is the last one now."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import PurePosixPath

from msgspec import Struct, structs

from meshkit_chaos.campaign.invocation_event_log import EDITED_SUFFIX
from meshkit_chaos.environments.version_overrides import at_version, settings_of
from meshkit_chaos.gate.binary_sources import binary_paths, from_root
from meshkit_chaos.gate.deployed_settings_check import disown_results
from meshkit_chaos.gate.evidence_collection import Evidence
from meshkit_chaos.gate.relaxed_scenarios import ScenarioSources
from meshkit_chaos.history.data_model import PastScenario, RecordedScenarios
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription


class OldVersion(Struct, frozen=True):
    """An upgrade's old version, compared with the required release. ``mismatch`` describes it if it is provably another."""

    is_release: bool = False
    mismatch: str = ""


def without_outdated_upgrades(evidence: Evidence, sources: ScenarioSources) -> Evidence:
    """Remove the results, other than failures, whose old version is no longer the last release because the tags changed."""
    for name, results in evidence.tested.items():
        for result in (one for one in results if one.verdict != "fail" and any("upgrade" in run.faults for run in one.runs)):
            if (record := sources.recorded(result.invocation)) is None or result.scenario not in record.release_trees:
                continue
            pattern = settings_of(record.environments[result.scenario], "old").release
            if (tag := _find_untested_release(record.release_trees[result.scenario], pattern, sources)) is None:
                note = f"{name} was not checked for a newer release to upgrade from, which needs the commit and the git tags"
                evidence = structs.replace(evidence, other_settings=tuple(dict.fromkeys((*evidence.other_settings, note))))
            elif tag:
                used = f"another old version, and the last release is {tag} according to this clone's tags"
                evidence = disown_results(evidence, name, (result,), used=used)
    return evidence


def _find_untested_release(trees: tuple[str, ...], pattern: str, sources: ScenarioSources) -> str | None:
    """Return the tag that a run would now upgrade from, or "" if the run with these ``trees`` did. Return None without tags."""
    *skipped, tested = trees
    for tag, tree in sources.earlier_releases(pattern).items():
        if tree not in skipped:
            return "" if tree == tested else tag
    return None


def compare_with_release(
    result: PastScenario, record: RecordedScenarios, required: EnvironmentDescription, sources: ScenarioSources
) -> OldVersion:
    """Compare a run's old version, which another file may have named, with the release that ``required`` upgrades from."""
    ran, pattern = record.environments[result.scenario], settings_of(required, "old").release
    if not pattern:
        return OldVersion()
    if trees := record.release_trees.get(result.scenario):
        is_required = settings_of(ran, "old").release == pattern  # `without_outdated_upgrades` checks that
        tag = "" if is_required else _find_untested_release(trees, pattern, sources)
        return OldVersion(tag == "", f"another release as the old version, and the last release is {tag}" if tag else "")
    own = {name: from_root(sources.directory, path) for name, path in binary_paths(required).items()}
    paths = {name: path for name, path in own.items() if path and not required.binaries[name].build}
    for tag, tree in sources.earlier_releases(pattern).items():
        if changed := _find_changed(paths, tree, result.context.tree, sources):  # a release with the build's source is skipped
            used = {name: from_root(sources.directory, path) for name, path in binary_paths(at_version(ran, "old")).items()}
            commit = "" if any(used.get(name) == paths[name] for name in changed) else record.old_commit
            found = _compare_source(record.old_digests.get(result.scenario, {}), commit, paths, tree, sources)
            return structs.replace(found, mismatch=found.mismatch and f"{found.mismatch}, and the last release is {tag}")
    return OldVersion()


def _compare_source(
    digests: Mapping[str, str], commit: str, paths: Mapping[str, PurePosixPath], release: str, sources: ScenarioSources
) -> OldVersion:
    """Compare the ``digests`` of an old version's binaries, and the ``commit`` of its checkout, with a release's source.

    Unlike a digest, a checkout's commit can show that the source differs only in stamps or line endings.
    """
    wanted = {name: sources.committed_digest(release, str(path)) for name, path in paths.items() if name in digests}
    if wanted and all(digests[name] == digest for name, digest in wanted.items()):
        return OldVersion(is_release=True)
    if commit.endswith(EDITED_SUFFIX):
        return OldVersion(mismatch=f"commit {commit[:12]} with uncommitted changes as the old version")
    if commit and (changed := _find_changed(paths, release, commit, sources)) is not None:
        return OldVersion(not changed, f"commit {commit[:12]} as the old version" if changed else "")
    other = next((name for name, digest in wanted.items() if digest not in ("", digests[name])), "")
    return OldVersion(mismatch=other and f"other source for {other} (digest {digests[other][:12]}) as the old version")


def _find_changed(paths: Mapping[str, PurePosixPath], one: str, other: str, sources: ScenarioSources) -> list[str] | None:
    """Return the names of the paths that differ between two commits or trees, or None if git does not know both."""
    if (files := sources.changed_files(one, other)) is None:
        return None
    return [name for name, path in paths.items() if any(PurePosixPath(file).is_relative_to(path) for file in files)]
