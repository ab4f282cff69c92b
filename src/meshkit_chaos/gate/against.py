"""Failures that count against a build although they are not among its ordinary results.

One person can mark a run as invalid, prune its record, give the same binaries a new commit, or rename the scenario. None of
these cancels a failure. Only an override does, because a second person approves it.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from msgspec import Struct, structs

from meshkit_chaos.clock import minute
from meshkit_chaos.gate.policy import Match
from meshkit_chaos.gate.subject import Subject
from meshkit_chaos.history.model import PastScenario


class Against(Struct, frozen=True, kw_only=True):
    """A failed result that counts against a build, with the reason why it counts.

    ``why`` is printed before the description of the failure. ``of_other_commit``: only the binaries match the build.
    """

    result: PastScenario
    why: str
    of_other_commit: bool = False


def held_against(
    subject: Subject,
    match: Match,
    *,
    found: Iterable[PastScenario],
    pruned: Iterable[PastScenario],
    failing: Iterable[PastScenario],
    names: Mapping[str, tuple[str, ...]],
) -> dict[str, tuple[Against, ...]]:
    """Return, by scenario, the invalidated, pruned, renamed and same-binary failures of a build.

    ``found``: the build's results. ``failing``: failures of any build, some of which may have the same binaries. ``names``: the
    other ids of each renamed scenario.
    """
    own, thrown, failed = tuple(found), tuple(pruned), tuple(failing)
    every = [*_set_aside(own), *_pruned(thrown, subject, match), *_of_the_same_bytes(own, failed)]
    for name, others in names.items():
        itself = tuple(one for one in own if one.scenario == name)
        for other in others:
            then, lost, bad = (called(name, some, (other,)) for some in (own, thrown, failed))
            held = (*_plain(then), *_set_aside(then), *_pruned(lost, subject, match))
            every += [as_another(other, one) for one in (*held, *_of_the_same_bytes((*itself, *then), bad))]
    return {
        name: tuple(one for one in every if one.result.scenario == name)
        for name in dict.fromkeys(one.result.scenario for one in every)
    }


def called(name: str, results: Iterable[PastScenario], others: tuple[str, ...]) -> tuple[PastScenario, ...]:
    """Return the results recorded under any of ``other_ids``, relabelled with the scenario id ``name``."""
    return tuple(structs.replace(one, scenario=name) for one in results if one.scenario in others)


def as_another(name: str, held: Against) -> Against:
    """Prefix a failure's reason with the id that the scenario had when it failed."""
    return structs.replace(held, why=f"under the id {name}, {held.why}")


def _plain(own: Iterable[PastScenario]) -> Iterator[Against]:
    """Yield the failed results that have no run marked as invalid."""
    for result in own:
        if result.verdict == "fail" and result.counts:
            yield Against(result=result, why=f"it failed at {minute(result.at)}")


def _set_aside(own: Iterable[PastScenario]) -> Iterator[Against]:
    """Yield the failed results that have a run marked as invalid."""
    for result in own:
        if result.verdict == "fail" and not result.counts:
            yield Against(result=result, why=_aside(result))


def _aside(result: PastScenario) -> str:
    reason = next(run.invalidated for run in result.runs if run.invalidated)
    return f"marked invalid without an approval ({reason})"


def _pruned(pruned: Iterable[PastScenario], subject: Subject, match: Match) -> Iterator[Against]:
    """Yield the pruned failures that tested this build."""
    for result in pruned:
        if subject.tested_by(result, match):
            yield Against(result=result, why=f"it failed at {minute(result.at)}, and that result has since been pruned")


def _of_the_same_bytes(own: tuple[PastScenario, ...], failing: Iterable[PastScenario]) -> Iterator[Against]:
    """Yield the failures of other builds that deployed the same binaries as this build.

    Only binaries that the environment declares identify a build. An interpreter or a third-party server is the same for all
    builds.
    """
    newest = {one.scenario: _built(one) for one in reversed(own) if _built(one)}
    known = {(one.invocation, one.scenario) for one in own}
    for result in failing:
        same = _built(result) and _built(result) == newest.get(result.scenario)
        if same and (result.invocation, result.scenario) not in known:
            yield same_bytes(result)


def same_bytes(result: PastScenario) -> Against:
    """Attribute a failure of the same binaries under another commit to this build.

    The failure counts even if it was marked as invalid, because ignoring it requires an approval.
    """
    name = result.subject.get("commit") or ", ".join(f"{key}={value}" for key, value in result.subject.items())
    why = f"the same binaries failed as {name or 'an unnamed build'} at {minute(result.at)}"
    return Against(result=result, why=why if result.counts else f"{why}, {_aside(result)}", of_other_commit=True)


def _built(result: PastScenario) -> frozenset[tuple[str, str]]:
    """Return the name and digest of each declared executable that a result deployed."""
    return frozenset((one.name, one.digest) for run in result.runs for one in run.executables)
