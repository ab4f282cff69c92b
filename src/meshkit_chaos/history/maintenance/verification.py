"""Verification of a history's files and index against a new evaluation, and rebuilding of the index.

Only facts are compared, never sentences. A difference is either damage, or a result that this version evaluates differently
than the version that stored it.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Final

import msgspec
from msgspec import structs

from meshkit_chaos.base.errors import ChaosError
from meshkit_chaos.base.formatting import format_list
from meshkit_chaos.history.files.bundles import invocation_of, month_of
from meshkit_chaos.history.files.deliveries import is_delivery, read_delivery
from meshkit_chaos.history.files.inventory import (
    StoredFiles,
    find_damage,
    find_damaged_files,
    find_unsound_bundles,
    store_intact,
    unindexed_bundles,
    unindexed_marks,
)
from meshkit_chaos.history.files.marks import is_mark, read_mark
from meshkit_chaos.history.files.records import InvocationRecord, encode_record
from meshkit_chaos.history.importing.evaluation import DocumentRenderer, no_documents, read_bundle
from meshkit_chaos.history.importing.values import past_objectives
from meshkit_chaos.history.index import writes
from meshkit_chaos.history.model import (
    InvocationResults,
    PastInvocation,
    PastObjective,
    PastRun,
    PastScenario,
    RunContext,
    RunDetails,
)
from meshkit_chaos.history.remote.selection import read_pull_status
from meshkit_chaos.history.store import History, index_record
from meshkit_chaos.history.stores.folder import blob_name, blob_path, read_files, require_content
from meshkit_chaos.slo.json_codec import decode
from meshkit_chaos.verdict.model import InvocationVerdict


@dataclass(frozen=True, slots=True)
class IndexDifference:
    """A difference between the results in the history's index and a new evaluation of their evidence archive.

    ``damage`` is false if the stored result is intact, and only its evaluation has changed.
    """

    message: str
    damage: bool = True


def compare_with_index(
    stored: InvocationResults, evaluated: InvocationResults, original: InvocationVerdict | None
) -> IndexDifference | None:
    """Return how an indexed invocation differs from its new evaluation, or None if they agree.

    ``original`` is the ``verdict.json`` that was stored with the result, if any.
    """
    indexed = {one.scenario: _comparable_facts(one) for one in stored[1]}
    current = {
        one.scenario: _comparable_facts(_without_unindexed_fields(one, indexed.get(one.scenario))) for one in evaluated[1]
    }
    if _recorded_invocation_fields(stored[0]) != _recorded_invocation_fields(evaluated[0]) or indexed.keys() != current.keys():
        return IndexDifference("the index and the bundle disagree about the invocation's build, time or scenarios")
    differing = sorted(name for name in indexed if indexed[name] != current[name])
    if not differing and (stored[0].verdict, stored[0].environment) == (evaluated[0].verdict, evaluated[0].environment):
        return None
    if altered := [
        name for name in differing if _recorded_result_fields(indexed[name]) != _recorded_result_fields(current[name])
    ]:
        return IndexDifference(f"the index and the bundle disagree about the runs of {format_list(altered)}")
    if replanned := [name for name in differing if _plan_digests(indexed[name]) != _plan_digests(current[name])]:
        return IndexDifference(
            f"the plan digests of {format_list(replanned)} differ; if another version wrote the index, run `history rebuild`"
        )
    changes = "; ".join(_describe_verdict_change(indexed[name], current[name]) for name in differing)
    changes = changes or f"the invocation is stored as {stored[0].verdict} and now evaluates as {evaluated[0].verdict}"
    scenarios = tuple(indexed.values())
    if _is_consistent(stored[0], scenarios) and (original is None or _matches_original_verdict(stored[0], scenarios, original)):
        return IndexDifference(changes, damage=False)
    return IndexDifference(f"the index was altered after the result was stored: {changes}")


def _describe_verdict_change(indexed: PastScenario, current: PastScenario) -> str:
    """Describe how a scenario's verdict in the history's index differs from its new evaluation."""
    if indexed.verdict == current.verdict:
        return f"{indexed.scenario} keeps the verdict {current.verdict}, but the details of its runs differ"
    return f"{indexed.scenario} is stored as {indexed.verdict} and now evaluates as {current.verdict}"


def _comparable_facts(result: PastScenario) -> PastScenario:
    """Return a scenario result without its explanatory texts, and without any later marking of its runs as invalid.

    What remains can be compared with a new evaluation of the evidence.
    """
    runs = tuple(
        structs.replace(
            run,
            invalidated="",
            objectives=_without_sentences(run.objectives),
            details=run.details and structs.replace(run.details, cause=""),
        )
        for run in result.runs
    )
    return structs.replace(result, sentence="", runs=runs)


def _without_sentences(objectives: tuple[PastObjective, ...]) -> tuple[PastObjective, ...]:
    """Return the objectives' outcomes with their explanatory texts cleared, so that only facts are compared."""
    return tuple(structs.replace(one, sentence="") for one in objectives)


def _without_unindexed_fields(evaluated: PastScenario, indexed: PastScenario | None) -> PastScenario:
    """Clear the fields of a new evaluation that the older version which wrote the index did not store."""
    if indexed is None:
        return evaluated
    with_offset = {run.run for run in indexed.runs if run.moment is not None}
    runs = (run if run.run in with_offset else structs.replace(run, moment=None, spread=None) for run in evaluated.runs)
    details = {run.run: run.details for run in indexed.runs}
    runs = (structs.replace(run, details=_without_unindexed_details(run.details, details.get(run.run))) for run in runs)
    missing = {name: value for name, value in structs.asdict(indexed.context).items() if not value}
    if indexed.context != RunContext():  # every version that stored a context stored these
        missing = {
            name: value for name, value in missing.items() if name not in ("options", "built_from", "settings", "ci_run")
        }
    context = structs.replace(evaluated.context, **missing)
    return structs.replace(evaluated, was=evaluated.was if indexed.was else "", runs=tuple(runs), context=context)


def _without_unindexed_details(evaluated: RunDetails | None, indexed: RunDetails | None) -> RunDetails | None:
    if evaluated is None or indexed is None:
        return None
    return evaluated if indexed.anomalies else structs.replace(evaluated, anomalies={})


def _recorded_invocation_fields(invocation: PastInvocation) -> PastInvocation:
    """Return an invocation with its verdict and other computed fields reset, so that only recorded facts are compared."""
    return structs.replace(invocation, verdict="pass", environment="clean", sentence="")


def _recorded_result_fields(result: PastScenario) -> PastScenario:
    """Return a scenario result with its verdicts and other computed fields reset, so that only recorded facts are compared.

    Those facts are copied from the evidence, and so cannot change with the version of this program.
    """
    runs = tuple(
        structs.replace(
            run,
            verdict="pass",
            outcome="completed",
            environment="clean",
            plan_digest="",
            faults=(),
            objectives=(),
            details=None,
        )
        for run in result.runs
    )
    context = structs.replace(result.context, settings="")
    return structs.replace(result, verdict="pass", environment="clean", flaky=False, objectives={}, runs=runs, context=context)


def _plan_digests(result: PastScenario) -> tuple[str, ...]:
    """Return the hashes of the configuration that a result ran with: its settings digest and each run's plan digest."""
    return (result.context.settings, *(run.plan_digest for run in result.runs))


def _is_consistent(invocation: PastInvocation, scenarios: tuple[PastScenario, ...]) -> bool:
    """Return whether the stored verdicts of an invocation, its scenarios and their runs agree with each other."""
    verdicts = {one.verdict for one in scenarios}
    follows = verdicts == {"pass"} if invocation.verdict == "pass" else verdicts != {"pass"}
    return follows and all(map(_scenario_is_consistent, scenarios))


def _scenario_is_consistent(result: PastScenario) -> bool:
    """Return whether a scenario's verdict follows from the verdicts of its runs."""
    verdicts = {run.verdict for run in result.runs}
    unsupported = result.verdict in {"pass", "fail"} and result.verdict not in verdicts
    hides_failure = result.verdict == "pass" and "fail" in verdicts and not result.flaky
    return not unsupported and not hides_failure and all(map(_run_is_consistent, result.runs))


def _run_is_consistent(run: PastRun) -> bool:
    """Return whether a run's time intervals are valid, and a pass is supported by its objectives."""
    reversed_interval = any(one.lo is not None and one.hi is not None and one.hi < one.lo for one in run.objectives)
    missed = any(one.verdict != "pass" and not one.informational for one in run.objectives)
    return not reversed_interval and not (run.verdict == "pass" and missed)


def _matches_original_verdict(
    invocation: PastInvocation, scenarios: tuple[PastScenario, ...], original: InvocationVerdict
) -> bool:
    """Return whether the indexed verdicts and objectives equal those in the stored ``verdict.json``."""
    runs = {run.run: (run.verdict, _without_sentences(past_objectives(run))) for run in original.runs}
    return (
        invocation.verdict == original.verdict
        and {one.scenario: one.verdict for one in scenarios} == {one.scenario: one.verdict for one in original.scenarios}
        and all(runs.get(run.run) == (run.verdict, run.objectives) for one in scenarios for run in one.runs)
    )


# Verification of a history's files and index, and rebuilding of the index.
#
# A rebuild is one transaction. An invocation of which nothing can be read stays in the index, and is reported as a problem.

_UNINDEXED: Final = "it is missing from the index; run `history rebuild` to add it"


@dataclass(frozen=True, slots=True, kw_only=True)
class CheckReport:
    """The outcome of verifying or rebuilding a history: counts, and a file name and message for each problem.

    ``changed``: intact results that now evaluate differently.
    """

    invocations: int = 0
    marks: int = 0
    documents: int = 0
    deliveries: int = 0
    problems: tuple[tuple[str, str], ...] = ()
    changed: tuple[tuple[str, str], ...] = ()


def verify_history(history: History) -> CheckReport:
    """Check every file, evaluate every bundle again, and compare the results with its record and with the index."""
    files, indexed = StoredFiles(history.store, history.store.names()), history.bundles()
    problems = dict(find_damaged_files(files))
    reports = history.documents()
    lacking = (one for one in reports if blob_path(one["digest"]) not in files.names)
    problems |= {
        f"{one['invocation']}/{one['name']}": "the file is missing; `history rebuild` regenerates it" for one in lacking
    }
    unindexed = (*unindexed_bundles(history, files), *unindexed_marks(history, history.store), *_find_newer_deliveries(history))
    problems = dict.fromkeys(unindexed, _UNINDEXED) | problems
    is_partial = read_pull_status(history.store).is_partial
    problems = dict(find_unsound_bundles(files, indexed.values(), may_be_missing=is_partial)) | problems
    verdicts = {one["invocation"]: blob_path(one["digest"]) for one in reports if one["name"] == "verdict.json"}
    changed: dict[str, str] = {}
    for invocation, bundle in sorted(indexed.items()):
        if bundle not in problems and (found := _compare_bundle(history, files, bundle, verdicts.get(invocation))):
            (problems if found.damage else changed)[bundle] = found.message
    return CheckReport(
        invocations=len(indexed),
        marks=sum(map(is_mark, files.names)),
        documents=len(reports),
        deliveries=sum(map(is_delivery, files.names)),
        problems=tuple(problems.items()),
        changed=tuple(changed.items()),
    )


def _find_newer_deliveries(history: History) -> Iterator[str]:
    known = {one.key: one.rank for one in history.deliveries()}
    for name, data in read_files(history.store, sorted(filter(is_delivery, history.store.names("deliveries")))):
        if not find_damage(name, data):
            delivery = read_delivery(name, require_content(data))
            if delivery.key not in known or delivery.rank > known[delivery.key]:
                yield name


def _compare_bundle(history: History, files: StoredFiles, bundle: str, verdict_file: str | None) -> IndexDifference | None:
    """Return how the index or the record differs from the bundle. Without the bundle, the record is the reference."""
    reference = record = files.read_record(bundle)
    try:
        if bundle in files.bundles and bundle not in files.dropped:
            reference = read_bundle(bundle, history.store.read(bundle), stored=record).record
    except ChaosError as error:
        return IndexDifference(error.message)
    if reference is None:
        return None if bundle in files.lost else IndexDifference("neither the bundle nor its record exists")
    if (indexed := history.invocation(invocation_of(bundle))) is None:
        return None
    original, evaluated = _read_stored_verdict(history, verdict_file), (reference.invocation, reference.scenarios)
    found = compare_with_index(indexed, evaluated, original)
    if not found and record and (found := compare_with_index((record.invocation, record.scenarios), evaluated, original)):
        return IndexDifference(found.message.replace("the index", "the record"), found.damage)
    return found


def _read_stored_verdict(history: History, name: str | None) -> InvocationVerdict | None:
    try:
        return decode(history.store.read(name), InvocationVerdict) if name else None
    except ChaosError, msgspec.MsgspecError:
        return None


def rebuild_index(history: History, *, documents: DocumentRenderer = no_documents) -> CheckReport:
    """Evaluate every bundle again, and rebuild the records and the index. A record stands in for a bundle that is gone."""
    files, pruned = StoredFiles(history.store, history.store.names()), history.pruned_invocations() - history.bundles().keys()
    problems: dict[str, str] = {}
    best: dict[str, tuple[int, bool, int, str]] = {}
    with history.database.writing() as connection:
        writes.lock_files_shared(connection)
        writes.lock(connection, "rebuild")
        writes.lock_marks_exclusive(connection)
        for name in sorted(name for name in files.known if invocation_of(name) not in pruned):
            record, reports = _evaluate_again(files, name, documents, problems)
            if record and record.rank >= best.setdefault(invocation_of(name), record.rank):
                best[invocation_of(name)] = record.rank
                try:
                    index_record(connection, record, reports)
                except ChaosError as error:
                    problems[name] = error.message
        writes.lock_outbox(connection)
        for name, data in read_files(history.store, sorted(name for name in files.names if is_mark(name) or is_delivery(name))):
            if damage := find_damage(name, data):
                problems[name] = damage
            elif is_mark(name):
                writes.put_mark(connection, read_mark(name, require_content(data)))
            else:
                writes.put_delivery(connection, read_delivery(name, require_content(data)))
    is_partial = read_pull_status(history.store).is_partial
    unsound = find_unsound_bundles(
        StoredFiles.list_results(history.store), history.bundles().values(), may_be_missing=is_partial
    )
    return CheckReport(
        invocations=len(best),
        marks=sum(map(is_mark, files.names)),
        deliveries=sum(map(is_delivery, files.names)),
        problems=tuple((dict(unsound) | problems).items()),
    )


def refresh_verdicts(history: History, invocations: Iterable[str], documents: DocumentRenderer) -> None:
    """Evaluate the bundles of some invocations again, and update the index where it differs. Raises ChaosError if it cannot."""
    for invocation in sorted(invocations):
        bundle, indexed = history.bundle_of(invocation), history.invocation(invocation)
        if bundle is None or indexed is None:
            continue
        try:
            record = StoredFiles.list_results(history.store, month_of(bundle)).read_record(bundle)
            current = read_bundle(bundle, data := history.store.read(bundle), stored=record).record.scenarios
        except ChaosError:  # the record stands in for a bundle that is gone, and the gate reports damage
            continue
        if any(_comparable_facts(result) not in map(_comparable_facts, indexed[1]) for result in current):
            history.add_bundle(read_bundle(bundle, data, documents, stored=record))


def _evaluate_again(
    files: StoredFiles, bundle: str, documents: DocumentRenderer, problems: dict[str, str]
) -> tuple[InvocationRecord | None, Mapping[str, bytes]]:
    """Replace a bundle's record and reports by those of this version, and return them."""
    record = files.read_record(bundle)
    if record and (bundle in files.dropped or bundle not in files.bundles):
        return record, {}
    try:
        evaluated = read_bundle(bundle, files.store.read(bundle), documents, stored=record)
    except ChaosError as error:
        problems[bundle] = error.message
        return record, {}
    if evaluated.record != record:
        earlier = dict.fromkeys(one.name for one in files.records.get(bundle, ()))
        files.store.change(earlier | {evaluated.record.name: encode_record(evaluated.record)})
    store_intact(files.store, {blob_name(data): data for data in evaluated.documents.values()})
    return evaluated.record, evaluated.documents
