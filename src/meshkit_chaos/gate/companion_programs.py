"""Results that deployed a build's binaries beside other programs, such as a dependency or a load generator.

With ``match: digest``, such a pass counts only once the other digests are given too, so the advice must name them. Such a
failure counts at once, because adding or removing a client fixes nothing.
"""

from __future__ import annotations

from collections.abc import Iterator

from msgspec import structs

from meshkit_chaos.gate.candidate_build_matching import Subject
from meshkit_chaos.gate.evidence_collection import Evidence
from meshkit_chaos.gate.relaxed_scenarios import ScenarioSources
from meshkit_chaos.history.data_model import PastScenario
from meshkit_chaos.scenario.binary_references import binaries_used_by


def with_companions(subject: Subject, evidence: Evidence, sources: ScenarioSources) -> Subject:
    """Return the build with the names of the clients and dependencies that ran beside its binaries."""
    own = [result for results in evidence.tested.values() for result in results]
    seen = {digest for one in (*own, *evidence.sharing) for digest in _programs(one).values()}
    if not seen.issuperset(subject.all_digests):  # an untested binary may be a new version of one of those programs
        return subject
    names = set[str]()
    # Results with the same program names have the same kinds of program, so one record stands for them all.
    for result in {frozenset(_programs(one)): one for one in reversed((*own, *evidence.sharing))}.values():
        names.update(_companion_names(result, sources))
    deployed = {name for one in own for name, digest in _programs(one).items() if digest in subject.all_digests}
    return structs.replace(subject, companions=frozenset(names), deployed_as=frozenset(deployed))


def _programs(result: PastScenario) -> dict[str, str]:
    """Return the digest of each program that a result deployed, by the name of its member, client or dependency."""
    return {name: digest for run in result.runs for name, digest in run.binaries.items()}


def _companion_names(result: PastScenario, sources: ScenarioSources) -> Iterator[str]:
    """Yield the names of a result's clients and dependencies, except those that run one of the declared ``binaries``."""
    programs = _programs(result)
    record = sources.recorded(result.invocation) if len(set(programs.values())) > 1 else None
    environment = record.environments.get(result.scenario) if record is not None else None
    declared = {one.digest for run in result.runs for one in run.executables}
    if environment is not None:
        others = (one for one in environment.others if len(binaries_used_by(one)) < 2)  # or its digest is a combined one
        yield from (one.name for one in others if one.name in programs and programs[one.name] not in declared)
