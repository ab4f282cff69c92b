"""The check for a history index that is behind the stored evidence, and so may lack a blocking result."""

from __future__ import annotations

from typing import Final

from msgspec import Struct, structs

from meshkit_chaos.errors import ChaosError
from meshkit_chaos.gate.candidate_build_matching import Subject
from meshkit_chaos.gate.decision_data_model import Decision
from meshkit_chaos.gate.evaluation_entry_point import close_decision
from meshkit_chaos.gate.policy_data_model import Policy
from meshkit_chaos.history.file_store import Store
from meshkit_chaos.history.index_reader import IndexReader
from meshkit_chaos.history.outage_retry import HistoryAway
from meshkit_chaos.history.unindexed_files import unindexed_bundles, unindexed_marks

MAX_UNINDEXED_BUNDLES: Final = 500
"""The most unindexed bundles that are evaluated. This is more than concurrent writers can have in progress."""
_REBUILD_HINT: Final = "run `meshkit-chaos history rebuild` to update it"


class UnindexedFiles(Struct, frozen=True, kw_only=True):
    """The files in the history's artifact store that its index database does not list yet.

    ``bundles`` are evidence archives, and ``marks`` are the records that mark a run as invalid or valid again. ``unlisted``:
    the error message if the store could not be listed. ``away``: the store was unreachable.
    """

    bundles: list[str] = []
    marks: list[str] = []
    unlisted: str = ""
    away: bool = False


def find_unindexed_files(index: IndexReader, store: Store) -> UnindexedFiles:
    """List the evidence archives and run invalidation records in the history's store that its index database lacks.

    Call this before deciding, so that anything that is indexed in between is either in the decision or in this list.
    """
    try:
        return UnindexedFiles(bundles=unindexed_bundles(index, store), marks=unindexed_marks(index, store))
    except ChaosError as error:
        return UnindexedFiles(unlisted=error.message, away=isinstance(error, HistoryAway))


def apply_unindexed_files(
    missing: UnindexedFiles, decision: Decision, policy: Policy, subject: Subject, store: Store
) -> Decision:
    """Close the gate if stored results that the history's index lacks may count against the build.

    Otherwise the decision only gets a remark, because imports run all the time and unindexed files are normal.
    """
    if missing.away and decision.open:
        return close_decision(decision, f"the evidence store is unreachable: {missing.unlisted}", "try again later")
    if missing.unlisted:
        return _add_note(decision, f"could not check whether the history index is up to date: {missing.unlisted}")
    if decision.open and (against := _describe_blocking_files(missing, policy, subject, store)):
        remedy = f"{_REBUILD_HINT}, which also lists any files to restore or remove"
        return close_decision(decision, f"the history index is missing {against}", remedy)
    if count := len(missing.bundles) + len(missing.marks):
        return _add_note(
            decision,
            f"the history index is missing {count} of the files in {store.where}; unless an import is in progress, "
            f"{_REBUILD_HINT}",
        )
    return decision


def _add_note(decision: Decision, note: str) -> Decision:
    """Return the gate decision with one more remark for its report."""
    return structs.replace(decision, notes=(*decision.notes, note))


def _describe_blocking_files(missing: UnindexedFiles, policy: Policy, subject: Subject, store: Store) -> str:
    """Describe the first stored file that the history's index lacks and that may count against the build.

    Returns an empty string if there is none.
    """
    if missing.marks:
        return f"the invalidation record of a run ({missing.marks[0]})"
    if len(missing.bundles) > MAX_UNINDEXED_BUNDLES:
        return f"{len(missing.bundles)} invocations that are stored in {store.where}"
    return next(filter(None, (_describe_blocking_bundle(name, policy, subject, store) for name in missing.bundles)), "")


def _describe_blocking_bundle(name: str, policy: Policy, subject: Subject, store: Store) -> str:
    """Describe a result that may count against the build, in an evidence archive that the history has not indexed.

    Returns an empty string if the archive has no such result.
    """
    from meshkit_chaos.history.result_import_and_storage import read_bundle  # noqa: PLC0415  # rarely needed, slow to import

    try:
        results = read_bundle(name, store.read(name)).scenarios
    except ChaosError as error:
        return f"evidence that cannot be read ({error.message})"
    counts_nights = any(one.failures is not None for one in policy.requirements)
    for result in results:
        if result.verdict != "pass" and (subject.tested_by(result) or subject.is_named_by_failure(result)):
            return f"a result of this build ({result.scenario}: {result.verdict}, invocation {result.invocation})"
        if result.verdict == "fail" and (counts_nights or any(run.spread for run in result.runs)):
            return f"a failure that may also count against other builds ({result.scenario}, invocation {result.invocation})"
    return ""
