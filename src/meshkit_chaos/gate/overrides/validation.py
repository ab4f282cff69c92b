"""Validation of overrides: whether each one may be used at all, and whether it accepts the measured results.

An override can be rejected on its own terms: it is expired, for another commit, too broad, approved by its author, a second
renewal without a second approver, or read from the commit under test. It can also be rejected because of the results: the
scenario did not run, exceeded the accepted value, or passed anyway.
"""

import math
from collections.abc import Collection, Iterable, Mapping, Sequence

from msgspec import Struct

from meshkit_chaos.base.clock import format_iso
from meshkit_chaos.base.formatting import format_list
from meshkit_chaos.gate.decision.limits import completed_cleanly, has_late_measurement
from meshkit_chaos.gate.model import RejectionCode
from meshkit_chaos.gate.output.wording import format_labels
from meshkit_chaos.gate.overrides.model import Override, Overrides, SignatureCheck, is_same_person, is_too_broad
from meshkit_chaos.gate.overrides.renewals import count_renewals, lacks_second_approver
from meshkit_chaos.gate.regression.comparison import find_objective
from meshkit_chaos.gate.subject import Subject
from meshkit_chaos.history.model import PastObjective, PastRun, PastScenario
from meshkit_chaos.history.views.clusters import cluster_of

REVOKED_PREFIX = "it was revoked by "


class OverrideRejection(Struct, frozen=True):
    """The reason why an override is not used, as a code and a sentence."""

    code: RejectionCode
    sentence: str


def check_override(
    entry: Override, file: Overrides, subject: Subject, *, now: int, checked: Mapping[str, SignatureCheck]
) -> OverrideRejection | None:
    """Return why an override may not be used, whatever the results are, or None if it may."""
    if entry.id in file.revoked:
        return OverrideRejection("revoked", f"{REVOKED_PREFIX}{file.revoked[entry.id]}")
    if rejection := _check_source(entry, file, subject):
        return rejection
    if is_too_broad(entry):
        sentence = "it is not limited to one objective of one scenario of one build, or it lasts too long"
        return OverrideRejection("too-broad", sentence)
    if is_same_person(entry.author, entry.approver):
        return OverrideRejection("self-approved", f"{entry.author} cannot approve their own override")
    rejection = _check_applicability(entry, subject, now=now, checked=checked)
    if not rejection and lacks_second_approver(file, entry):  # last, because counting reads the file's whole history
        sentence = f"renewal {count_renewals(file, entry)} needs a second approver, who must be a third person"
        return OverrideRejection("second-renewal", sentence)
    return rejection


def _check_source(entry: Override, file: Overrides, subject: Subject) -> OverrideRejection | None:
    if not subject.inferred and _is_commit_under_test(file.commit, subject) and subject.matches_labels(entry.subject):
        return OverrideRejection("tested-commit", f"it was read from the commit under test, {file.commit}")
    if file.instead or not file.is_approved(entry):
        where = file.instead or "an unreviewed commit"
        hint = "merge it into a protected branch, or add your branch to the policy's `branches`"
        return OverrideRejection("unprotected", f"it was read from {where}; {hint}")
    if not file.protected:
        return OverrideRejection("unprotected", "it was not read from a protected branch; pass --overrides-ref")
    if file.partial_clone:
        fetch = "git remote set-branches origin '*' && git fetch origin"
        sentence = f"it may have been revoked on a branch that this clone does not fetch; run: {fetch}"
        return OverrideRejection("unprotected", sentence)
    return None


def _is_commit_under_test(commit: str, subject: Subject) -> bool:
    """Return whether a commit is the one under test, which a release may name by a tag or a hash of any length."""
    names = (name.strip().lower() for name in (subject.commit, subject.full_hash))
    return any(name and commit and (commit.startswith(name) or name.startswith(commit)) for name in names)


def _check_applicability(
    entry: Override, subject: Subject, *, now: int, checked: Mapping[str, SignatureCheck]
) -> OverrideRejection | None:
    if not subject.matches_labels(entry.subject):
        but_for_cluster = subject.matches_labels({key: value for key, value in entry.subject.items() if key != "cluster"})
        hint = "; remove `cluster` to apply the override to the whole release" if but_for_cluster else ""
        if entry.subject.get("commit") in subject.movable:
            hint = "; that name can move to another commit, so write the override again with the commit's hash"
        return OverrideRejection("other-subject", f"it is for {format_labels(entry.subject)}{hint}")
    if entry.created > now:
        return OverrideRejection("not-yet", f"it was created at {format_iso(entry.created)}, which is in the future")
    if entry.expires <= now:
        return OverrideRejection("expired", f"it expired at {format_iso(entry.expires)}")
    problem = checked[entry.id].problem if entry.id in checked else ""
    return OverrideRejection("bad-signature", problem) if problem else None


def describe_approver_proof(entry: Override, checked: Mapping[str, SignatureCheck]) -> str:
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


def check_results_accepted(
    entry: Override, results: Sequence[PastScenario], *, repeated: Collection[str] = ()
) -> OverrideRejection | None:
    """Return why an override does not accept all the build's results, or None if it does.

    Only measured values from runs that completed and left the environment clean can be accepted. ``repeated``: the ids of
    interrupted runs that can be accepted too, because the scenario has run to completion since.
    """
    if not (bad := find_runs_to_accept(results, entry.objective)):
        seen = (find_objective(run, entry.objective) for result in results for run in result.runs)
        if any(found and found.verdict == "pass" for found in seen):
            return OverrideRejection("unused", "the objective passed, so no override is needed")
        return OverrideRejection("not-run", "no run has measured that objective")
    if entry.accept.failing_nights:
        return OverrideRejection("beyond", f"it accepts {entry.accept}, but not the results of this build's own runs")
    for run, _ in bad:
        if not (completed_cleanly(run) or run.run in repeated):
            return OverrideRejection("not-run", f"run {run.run} has no pass or fail verdict that an override could accept")
    failing = {cluster_of(outcome) for outcome in results if outcome.objectives.get(entry.objective) == "fail"}
    if (cluster := entry.subject.get("cluster")) and failing - {cluster, ""}:
        return OverrideRejection("beyond", f"it is for the cluster {cluster}, but other clusters failed too")
    if entry.accept.within is not None:
        return _check_accepted_time(entry, [outcome for _, outcome in bad])
    assert entry.accept.failing_runs is not None
    if len(bad) > entry.accept.failing_runs:
        runs = format_list([run.run for run, _ in bad])
        return OverrideRejection("beyond", f"it accepts {entry.accept}, but {len(bad)} did not pass: the runs {runs}")
    return None


def find_runs_to_accept(results: Iterable[PastScenario], objective: str) -> list[tuple[PastRun, PastObjective]]:
    """Return the runs in which an objective failed, or was too close to its limit to pass. An override must accept them."""
    seen = ((run, find_objective(run, objective)) for result in results for run in result.runs)
    return [(run, found) for run, found in seen if found and (found.verdict == "fail" or has_late_measurement(run, found))]


def longest_compared_time(results: Iterable[PastScenario], objective: str) -> float | None:
    """Return the longest time in ns of the passing and borderline runs, or None if the objective has no such time.

    An override that accepts this time also accepts a slowdown relative to earlier releases.
    """
    seen = (find_objective(run, objective) for result in results for run in result.runs)
    measured = (found for found in seen if found is not None and found.lo is not None)
    timed = (found for found in measured if found.verdict == "pass" or (found.verdict == "inconclusive" and found.hi))
    return max((math.inf if found.hi is None else found.hi for found in timed), default=None)


def _check_accepted_time(entry: Override, outcomes: Iterable[PastObjective]) -> OverrideRejection | None:
    assert entry.accept.within is not None
    for outcome in outcomes:
        if outcome.hi is None:
            hint = "the failure is not just a measured time, so only --failing-runs can accept it"
            return OverrideRejection("beyond", f"it accepts {entry.accept}, but {hint}: {outcome.sentence}".removesuffix(": "))
        if outcome.hi > entry.accept.within.ns:
            return OverrideRejection(
                "beyond", f"it accepts {entry.accept}, but {outcome.sentence or 'a longer time was measured'}"
            )
    return None
