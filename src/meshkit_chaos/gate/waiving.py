"""Validation of overrides: whether each one may be used at all, and whether it accepts the measured results.

An override can be rejected on its own terms: it is expired, for another commit, too broad, approved by its author, a second
renewal without a second approver, or read from the commit under test. It can also be rejected because of the results: the
scenario did not run, exceeded the accepted value, or passed anyway.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence

from msgspec import Struct

from meshkit_chaos.clock import iso
from meshkit_chaos.gate.comparing import objective_of
from meshkit_chaos.gate.decision import Refusal
from meshkit_chaos.gate.demands import Eased
from meshkit_chaos.gate.overrides import CheckedOverride, Override, Overrides, same, second_approved, too_broad
from meshkit_chaos.gate.policy import Failures
from meshkit_chaos.gate.renewals import MOST_ALONE
from meshkit_chaos.gate.subject import Subject
from meshkit_chaos.history.clusters import cluster_of
from meshkit_chaos.history.model import PastObjective, PastRun, PastScenario

REVOKED_BY = "it was revoked by "
_MEASURED_LATE = ("fail", "inconclusive")


class RefusedOverride(Struct, frozen=True):
    """The reason why an override is not used, as a code and a sentence."""

    code: Refusal
    sentence: str


def refusal(
    entry: Override, file: Overrides, subject: Subject, *, now: int, checked: Mapping[str, CheckedOverride]
) -> RefusedOverride | None:
    """Return why an override may not be used, whatever the results are, or None if it may."""
    if entry.id in file.revoked:
        return RefusedOverride("revoked", f"{REVOKED_BY}{file.revoked[entry.id]}")
    return _misread(entry, file, subject) or _malformed(entry) or _elsewhere(entry, subject, now=now, checked=checked)


def _misread(entry: Override, file: Overrides, subject: Subject) -> RefusedOverride | None:
    """Reject an override that was read from the commit under test, or from an unprotected or incomplete source."""
    if _one_commit(file.commit.strip().lower(), subject):
        other = "" if subject.fits(entry.subject) else f"it is for {_words(entry.subject)}, and "
        return RefusedOverride("tested-commit", f"{other}it was read from the commit under test, {file.commit}")
    if file.instead or not file.approved(entry):
        where = file.instead or "an unreviewed commit"
        hint = "merge it into a protected branch, or add your branch to the policy's `branches`"
        return RefusedOverride("unprotected", f"it was read from {where}; {hint}")
    if not file.protected:
        return RefusedOverride("unprotected", "it was not read from a protected branch; pass --overrides-ref")
    if file.partial_clone:
        fetch = "git remote set-branches origin '*' && git fetch origin"
        return RefusedOverride(
            "unprotected", f"it may have been revoked on a branch that this clone does not fetch; run: {fetch}"
        )
    return None


def _one_commit(read: str, subject: Subject) -> bool:
    """Return whether a commit is the one under test, which a release may name by a tag or a hash of any length."""
    names = (name.strip().lower() for name in (subject.commit, *subject.aliases))
    return any(name and read and (read.startswith(name) or name.startswith(read)) for name in names)


def _malformed(entry: Override) -> RefusedOverride | None:
    """Reject an override that is too broad, is approved by its author, or lacks a required second approver."""
    if too_broad(entry):
        return RefusedOverride(
            "too-broad", "it is not limited to one objective of one scenario of one build, or it lasts too long"
        )
    if same(entry.author, entry.approver):
        return RefusedOverride("self-approved", f"{entry.author} cannot approve their own override")
    if entry.renewal >= MOST_ALONE and not second_approved(entry):
        return RefusedOverride("second-renewal", f"renewal {entry.renewal} needs a second approver, who must be a third person")
    return None


def _elsewhere(
    entry: Override, subject: Subject, *, now: int, checked: Mapping[str, CheckedOverride]
) -> RefusedOverride | None:
    """Reject an override that is not valid at this time, is for another build, or has a bad signature."""
    if entry.created > now:
        return RefusedOverride("not-yet", f"it was created at {iso(entry.created)}, which is in the future")
    if entry.expires <= now:
        return RefusedOverride("expired", f"it expired at {iso(entry.expires)}")
    if not subject.fits(entry.subject):
        but_for_cluster = subject.fits({key: value for key, value in entry.subject.items() if key != "cluster"})
        hint = "; remove `cluster` to apply the override to the whole release" if but_for_cluster else ""
        if entry.subject.get("commit") in subject.movable:
            hint = "; that name can move to another commit, so write the override again with the commit's hash"
        return RefusedOverride("other-subject", f"it is for {_words(entry.subject)}{hint}")
    problem = checked[entry.id].problem if entry.id in checked else ""
    return RefusedOverride("bad-signature", problem) if problem else None


def identity(entry: Override, checked: Mapping[str, CheckedOverride]) -> str:
    """Describe how the identity of an override's approver was verified."""
    found = checked.get(entry.id)
    if found is not None and found.signer:
        return f"signed by {found.signer}, and the signature was verified"
    claimed = {"review": "the pull request", "environment": "the approval record", "signature": "the signature"}
    if entry.proof.kind in claimed:
        reference = "" if entry.proof.kind == "signature" else f" {entry.proof.reference}"
        return (
            f"the gate did not verify {claimed[entry.proof.kind]}{reference} itself; it relies on branch protection for the "
            "approver's identity"
        )
    return "the gate relies on branch protection for the approver's identity"


def accepts(entry: Override, results: Sequence[PastScenario], *, repeated: Collection[str] = ()) -> RefusedOverride | None:
    """Return why an override does not accept all the build's results, or None if it does.

    Only measured values from runs that completed and left the environment clean can be accepted. ``repeated``: the ids of
    interrupted runs that can be accepted too, because the scenario has run to completion since.
    """
    if not any(objective_of(run, entry.objective) for result in results for run in result.runs):
        return RefusedOverride("not-run", "the scenario has not run with that objective")
    bad = missed(results, entry.objective)
    if not bad:
        return RefusedOverride("unused", "the objective passed, so no override is needed")
    for run, one in bad:
        if one is None or not (_whole(run) or run.invalidated or run.run in repeated) or one.verdict not in _MEASURED_LATE:
            return RefusedOverride("not-run", f"run {run.run} has no pass or fail verdict that an override could accept")
    failing = {cluster_of(one) for one in results if one.objectives.get(entry.objective) == "fail"}
    if (cluster := entry.subject.get("cluster")) and failing - {cluster, ""}:
        return RefusedOverride("beyond", f"it is for the cluster {cluster}, but other clusters failed too")
    found = [one for _, one in bad if one is not None]
    return _beyond_time(entry, found) if entry.accept.within is not None else _beyond_count(entry, found)


def missed(results: Iterable[PastScenario], objective: str) -> list[tuple[PastRun, PastObjective | None]]:
    """Return the runs in which an objective did not pass, and which an override must therefore accept.

    In a result that passed or failed, runs without evidence about the objective are left out.
    """
    found = []
    for result in results:
        for run in result.runs:
            one = objective_of(run, objective)
            evidence = one is not None and (one.verdict == "fail" or timed(run, one))
            if (one is None or one.verdict != "pass") and (evidence or result.verdict not in ("pass", "fail")):
                found.append((run, one))
    return found


def timed(run: PastRun, objective: PastObjective | None) -> bool:
    """Return whether a complete run measured a time that exceeded the limit, or was too close to it to pass."""
    return objective is not None and objective.verdict in _MEASURED_LATE and objective.hi is not None and _whole(run)


def beyond_raised_limit(entry: Override, results: Iterable[PastScenario], eased: Eased | None) -> RefusedOverride | None:
    """Reject an override if the build raised the objective's limit and any run exceeded the accepted time.

    In that case, the accepted time also bounds the runs that passed.
    """
    if entry.accept.within is None or eased is None or all(one.objective != entry.objective for one in eased.easings):
        return None
    seen = (objective_of(run, entry.objective) for result in results for run in result.runs)
    return _beyond_time(entry, (one for one in seen if one is not None and one.hi is not None))


def covers(entry: Override, results: Iterable[PastScenario]) -> bool:
    """Return whether every run's time is within what an override accepts, which then also excuses a slowdown."""
    seen = [(run, objective_of(run, entry.objective)) for result in results for run in result.runs]
    limit = entry.accept.within
    return limit is not None and all(
        one is not None and one.hi is not None and one.hi <= limit.ns and _whole(run) for run, one in seen
    )


def accepts_nights(entry: Override, failed: Sequence[PastScenario], limit: Failures | None) -> bool:
    """Return whether an override accepts an objective's failed nights, where those exceed the policy's limit."""
    most = entry.accept.failing_runs
    if limit is None or most is None or not limit.at_most < len(failed) <= most:
        return False
    return any(one.objectives.get(entry.objective) == "fail" for one in failed)


def _whole(run: PastRun) -> bool:
    return run.outcome == "completed" and run.environment == "clean"


def _beyond_time(entry: Override, bad: Iterable[PastObjective]) -> RefusedOverride | None:
    """Reject an override if any time is unmeasured or longer than the override accepts."""
    assert entry.accept.within is not None
    for one in bad:
        if one.hi is None:
            hint = "no recovery time was measured, so only --failing-runs can accept it"
            return RefusedOverride("beyond", f"it accepts {entry.accept}, but {hint}: {one.sentence}".removesuffix(": "))
        if one.hi > entry.accept.within.ns:
            return RefusedOverride("beyond", f"it accepts {entry.accept}, but {one.sentence or 'a longer time was measured'}")
    return None


def _beyond_count(entry: Override, bad: list[PastObjective]) -> RefusedOverride | None:
    """Reject an override if more runs failed than it accepts, or if a run is undecided."""
    assert entry.accept.failing_runs is not None
    if len(bad) > entry.accept.failing_runs:
        return RefusedOverride("beyond", f"it accepts {entry.accept}, but {len(bad)} failed")
    if any(one.verdict != "fail" for one in bad):
        return RefusedOverride("not-run", "a run has no pass or fail verdict that an override could accept")
    return None


def _words(pairs: Mapping[str, str]) -> str:
    return ", ".join(f"{key}={value}" for key, value in pairs.items())
