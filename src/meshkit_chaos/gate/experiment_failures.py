"""Failures that carry a commit's label, but that provably tested something else: other binaries, or a harder scenario.

Any other failure of a developer's experiment keeps blocking, because the edit may only have exposed a bug of the build.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path

from msgspec import structs

from meshkit_chaos.clock import format_utc_minute
from meshkit_chaos.gate.evidence_collection import Evidence
from meshkit_chaos.gate.hidden_failure_detection import ran_other_binaries
from meshkit_chaos.gate.identical_build_failures import is_withdrawn
from meshkit_chaos.gate.relaxed_scenarios import ScenarioSources
from meshkit_chaos.history.data_model import PastScenario


def without_failures_of_other_binaries(evidence: Evidence) -> Evidence:
    """Remove each failure of uncommitted work or another checkout, once a clean run's digests prove it another build's."""
    cleared = {}
    for name, failures in evidence.against.items():
        clean = [one for one in evidence.tested.get(name, ()) if not _used_other_files(one)]
        suspects = (one.result for one in failures if _used_other_files(one.result) and not one.of_other_commit)
        cleared[name] = [one for one in suspects if ran_other_binaries(one, clean)]
    return _without_failures(evidence, cleared, because="it ran other binaries than this commit's")


def without_failures_of_old_version(evidence: Evidence, name: str, results: Sequence[PastScenario]) -> Evidence:
    """Remove the failures among ``results``, which never upgraded to the build, once a clean run has had other digests."""
    clean = [one for one in evidence.tested.get(name, ()) if not _used_other_files(one)]
    failed = [one for one in results if one.verdict == "fail" and ran_other_binaries(one, clean, anywhere=True)]
    return _without_failures(evidence, {name: failed}, because="it ran other binaries than this commit's")


def without_failure_of_other_source(evidence: Evidence, name: str, result: PastScenario) -> Evidence:
    """Remove a failure with outdated or edited files at the required paths, once the required file has had other digests."""
    clean = [one for one in evidence.tested.get(name, ()) if not _used_other_files(one)]
    has_required_run = any(not one.context.environment for one in clean)
    is_other = has_required_run and _used_other_files(result) and ran_other_binaries(result, clean, anywhere=True)
    return _without_failures(evidence, {name: [result] * is_other}, because="it ran other binaries than this commit's")


def without_failure_of_other_upgrade(evidence: Evidence, name: str, result: PastScenario, *, used: str) -> Evidence:
    """Remove the failure of an upgrade between other versions than the required ones, which ``used`` describes."""
    return _without_failures(evidence, {name: [result]}, because="it tested another upgrade than is required", used=used)


def without_harder_experiments(evidence: Evidence, sources: ScenarioSources) -> Evidence:
    """Remove each failure that met the required time limits or injected another fault, if its scenario was not committed."""
    cleared = {}
    for name in dict.fromkeys((*evidence.tested, *evidence.against)):
        results = (*evidence.tested.get(name, ()), *(one.result for one in evidence.against.get(name, ())))
        suspects = (one for one in results if one.verdict == "fail" and _has_edited_scenario(one))
        cleared[name] = [one for one in suspects if is_withdrawn(one, evidence, sources)]
    return _without_failures(evidence, cleared, because="its scenario had a stricter limit or another fault than is required")


def _has_edited_scenario(result: PastScenario) -> bool:
    return Path(result.context.file).name in {Path(file).name for file in result.context.edited_tests}


def _used_other_files(result: PastScenario) -> bool:
    return bool(result.context.edited_files or result.context.checkout)


def _without_failures(
    evidence: Evidence, cleared: Mapping[str, Sequence[PastScenario]], *, because: str, used: str = ""
) -> Evidence:
    """Remove failures, which are given by scenario, from the evidence, and add a remark on each."""
    if not any(cleared.values()):
        return evidence
    tested = {name: tuple(one for one in ones if one not in cleared.get(name, ())) for name, ones in evidence.tested.items()}
    against = {
        name: tuple(one for one in ones if one.result not in cleared.get(name, ())) for name, ones in evidence.against.items()
    }
    remarks = (
        f"{name} failed at {format_utc_minute(one.at)} with {used or _describe_files(one)}; that failure does not count, "
        f"because {because}"
        for name, results in cleared.items()
        for one in results
    )
    return structs.replace(
        evidence,
        tested={name: results for name, results in tested.items() if results},
        against={name: failures for name, failures in against.items() if failures},
        other_settings=(*evidence.other_settings, *dict.fromkeys(remarks)),
    )


def _describe_files(result: PastScenario) -> str:
    if result.context.checkout and not result.context.edited_files:
        return f"the files of commit {result.context.checkout[:12]}"
    return result.context.describe_edits() if result.context.edited_files or result.context.edited_tests else "the old version"
