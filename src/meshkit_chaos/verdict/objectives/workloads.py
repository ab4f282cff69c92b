"""Evaluate the objectives on a workload's history, including a version that refused every write."""

from collections import Counter
from collections.abc import Hashable, Iterable, Sequence
from functools import partial
from typing import Final

from msgspec import structs

from meshkit_chaos.base.formatting import format_count, format_duration, format_list, format_lower_bound, format_upper_bound
from meshkit_chaos.slo import Objective
from meshkit_chaos.slo.consistency.jepsen_format import read_errors, read_history
from meshkit_chaos.slo.consistency.operations import NEVER, Anomaly, Operation, format_value, hashable
from meshkit_chaos.slo.consistency.registry import MODELS, HistoryResult, check_history
from meshkit_chaos.slo.consistency.sets import find_missing_writes
from meshkit_chaos.slo.workload import EXTRA_OUTPUT, UNREADABLE_VALUE, Workload
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import FaultWindow, Record, fault_windows
from meshkit_chaos.verdict.model import Finding, HistoryFacts, VerdictName, WitnessOperation
from meshkit_chaos.verdict.validity.aborts import outcome_of

_MIN_REFUSED: Final = 10
_ADVICE: Final = "either that version is broken, or the scenario needs a longer `wait` step"
_PEER_ADVICE: Final = "either the versions cannot work together, or the scenario needs a longer `wait` step"


def describe_untested_version(record: Record, writes: Sequence[Operation], *, noun: str) -> str:
    """Return a doubt if the system or one member acknowledged no write from an upgrade until its rollback or the end."""
    windows = fault_windows(record)
    upgrades = [one for one in windows if one.fault == "upgrade"]
    others = [one for one in windows if one.fault != "upgrade"]
    began = min(one.intended for one in windows)
    writable = {write.member for write in writes if write.outcome == "ok" and (write.end_ns or 0) < began}
    for index, window in enumerate(upgrades):
        later, is_new = upgrades[index + 1 :], window.version != "old"
        is_final = not later or (is_new and later[0].version == "old")
        if is_final and _were_all_refused(writes, window, later, excused=others if later else ()):
            return f"no {noun} was acknowledged after the {'upgrade' if is_new else 'rollback'}; {_ADVICE}"
        (member,) = window.members
        if is_new and writable > {member}:  # a sole primary may have handed over its role
            own = [write for write in writes if write.member == member]
            if _were_all_refused(own, window, [one for one in later if member in one.members], excused=others):
                return f"{member} acknowledged no {noun} with the new version; {_ADVICE}"
        for name in sorted(filter(None, writable)) if is_final and len(writable) > 1 else ():
            if _were_all_refused([write for write in writes if write.member == name], window, later, excused=others):
                return (
                    f"{name} acknowledged no {noun} after the {'upgrade' if is_new else 'rollback'} of {member}; {_PEER_ADVICE}"
                )
    return ""


def _were_all_refused(
    writes: Sequence[Operation], upgrade: FaultWindow, later: Sequence[FaultWindow], *, excused: Sequence[FaultWindow]
) -> bool:
    """Return whether no write succeeded until the first ``later`` step, although enough were sent outside other faults."""
    since, until = upgrade.reverted or NEVER, later[0].intended if later else NEVER
    sent = [write for write in writes if since < (write.start_ns or 0) < until]
    counted = sum(
        not any(fault.intended <= (one.start_ns or 0) <= (fault.reverted or NEVER) for fault in excused) for one in sent
    )
    return counted >= _MIN_REFUSED and all(one.outcome != "ok" for one in sent)


_SHORTEST_FAULT_NS: Final = 10**9
"""How long a fault counts as active at least. One that is over at once, such as a restart, still has an effect afterwards."""
_LAST_CLAIMS: Final = 10
_UNANSWERED_CLAIMS: Final = 3
_NO_CONTENTION: Final = "no client asked a granting member for a lock that another client held"
_NOT_GRANTED: Final = "a lock was not granted again after the rollback"
_UNFINISHED: Final = "the final read did not finish"
_LEASE_HINT: Final = (
    "an `acquire` that timed out can take effect after its `release`, so give the lock a lease shorter than `rollback.within`"
)
_DISAGREEMENT_HINT: Final = (
    "if the members only need longer to catch up, raise `rollback.within`; if replicas or shards may lack data, make the read "
    "succeed only on a member that has all of it"
)
_DIVERGENCE_HINT: Final = (
    "check the data and logs of the members that lack values; if they only pause while they catch up, raise "
    "`rollback.within`; if replicas or shards may lack data, make the read succeed only on a member that has all of it"
)
_SUSPICIOUS_CAS_FAILURES: Final = 50
"""Contention fails many compare-and-sets, but hardly this many without one success."""


def judge_consistent(record: Record, objective: Objective) -> Finding:
    """Evaluate a ``consistent`` objective. An anomaly fails it even in an incomplete history, but only a whole one passes."""
    name, recorded = objective.indicator, record.started.plan.scenario.workloads if record.started else ()
    build = partial(Finding, about="objective", id=objective.id, informational=objective.informational)
    workload = next((one for one in recorded if one.name == name), None)
    if workload is None or name not in record.histories:
        return build(verdict="inconclusive", sentence=f"the run has no history of the workload {name}")
    result, coverage = record.cached(f"history of {name}", lambda: _evaluate_history(record, workload))
    ends = [(entry.seq, event.final_read) for entry, event in record.of(ev.WorkloadFinished) if event.workload == name]
    disagreement = next((event.disagreement for _, event in record.of(ev.WorkloadFinished) if event.workload == name), "")
    was_tried = record.first(ev.FinalReadStarted) is not None or outcome_of(record) == "completed"
    unread = _NOT_GRANTED if workload.model == "lock" and was_tried else "there is no final read"
    doubt = result.doubt or ("" if any(read for _, read in ends) else unread)
    if doubt.startswith("there is no final read") and record.first(ev.FinalReadStarted):
        doubt = _UNFINISHED
    elif workload.model == "queue" and "unknown outcome" in doubt and not any(read for _, read in ends):
        doubt = _UNFINISHED if record.first(ev.FinalReadStarted) else unread  # the missing messages may still be queued
    lost = next((one for one in result.anomalies if one.kind == "lost"), None)
    only_loss = workload.model in ("set", "queue") and all(one.kind == "lost" for one in result.anomalies)
    lost_for, may_lose = _shortest_loss(lost) if lost else 0, objective.within.ns if objective.within else 0
    is_old = bool(may_lose and lost and _precedes_faults(record, lost, by=may_lose))
    only_loss = only_loss and not is_old
    unbounded = _find_unbounded_loss(result, may_lose or lost_for) if lost else ""
    doubt = doubt or (unbounded if may_lose else "")
    verdict: VerdictName = "inconclusive" if doubt else "pass"
    if result.anomalies and not (only_loss and may_lose and lost_for <= may_lose):
        verdict = "fail"
    sentence = result.describe(partial(_describe_when, record)) if result.anomalies or not doubt else ""
    if is_old:
        sentence += f" (older than the {format_duration(may_lose)} of writes that a fault may lose)"
    elif lost and may_lose:
        period = f"at least {format_lower_bound(lost_for)}" if lost.suspects else format_upper_bound(lost_for)
        sentence += f" ({period} of writes; {format_duration(may_lose)} allowed)"
    if verdict == "inconclusive":
        sentence = f"{sentence}; but {doubt}" if sentence else doubt
    elif verdict == "pass":
        unread_members = format_list(_find_unread_members(record, workload))
        sentence += coverage + (unread_members and f"; the final read did not succeed on {unread_members}")
    elif lost and disagreement:
        sentence += f", at least on some members; {disagreement}"
    elif unbounded:
        sentence += "; older data may be lost too" if result.oldest_lost else "; the loss may continue"
    facts = HistoryFacts(
        operations=result.operations,
        acknowledged=result.acknowledged,
        anomalies={one.kind: len(one.affected) for one in result.anomalies},
        lost_for=lost_for if only_loss and not (doubt or unbounded) and (lost or may_lose) else None,
        may_lose=may_lose,
        untested=coverage.removeprefix("; "),
        witness=tuple(_to_witness(one, anomaly.blame(one)) for anomaly in result.anomalies for one in anomaly.witness),
    )
    hint = _add_final_read_advice(_build_hint(record, workload, result, verdict), workload, verdict, doubt, has_loss=bool(lost))
    if verdict == "inconclusive" and (record.first(ev.SignalReceived) or record.crashed):
        hint = ""  # the interruption caused the missing evidence
    finding = build(
        verdict=verdict, sentence=f"{name}: {sentence}", hint=hint, evidence=tuple(seq for seq, _ in ends), history=facts
    )
    is_suspect = (
        result.anomalies or disagreement or not any(read for _, read in ends) or _find_unreadable_values(record, workload)
    )
    finding = _require_data_on_disk(finding, record) if verdict == "pass" and workload.writes and not lost else finding
    return structs.replace(finding, lacks_evidence=True) if verdict == "inconclusive" and not is_suspect else finding


def _require_data_on_disk(passed: Finding, record: Record) -> Finding:
    """Make a pass inconclusive if a power loss found the disks of all its targets unchanged."""
    idle = {(one.node, one.member) for _, one in record.of(ev.EffectObserved) if one.detail == ev.DISK_UNCHANGED}
    node = next((one.node for one in fault_windows(record) if all((one.node, name) in idle for name in one.members)), "")
    if not node:
        return passed
    sentence = f"{passed.sentence}; but the power loss ({node}) tested nothing: no target's disk had changed since it was ready"
    hint = "make the members keep their data in ${member.dir}, and not behind a symbolic link"
    return structs.replace(passed, verdict="inconclusive", sentence=sentence, hint=hint)


def _add_final_read_advice(hint: str, workload: Workload, verdict: VerdictName, doubt: str, *, has_loss: bool) -> str:
    """Adapt a hint to a final read that did not give one answer."""
    if doubt.startswith("the members still returned"):
        return _DIVERGENCE_HINT if has_loss else _DISAGREEMENT_HINT
    if (verdict, doubt) == ("inconclusive", _NOT_GRANTED) and "acquire" in workload.operations:
        return "; ".join(filter(None, (_LEASE_HINT, hint)))
    if (verdict, doubt) == ("inconclusive", _UNFINISHED):
        return "; ".join(filter(None, (hint, "if the final read was only slow, raise `rollback.within`")))
    return hint


def _evaluate_history(record: Record, workload: Workload) -> tuple[HistoryResult, str]:
    """Return the result for a workload's history, and a clause on what a pass does not cover."""
    operations = read_history(record.histories[workload.name].splitlines(), workload.consistency_model, name=workload.name)
    gaps = (
        _describe_avoided_members(record, workload, operations),
        _describe_outvoted_members(record, workload, operations),
        _describe_unread_upgrades(record, workload),
        _describe_lock_gaps(workload, operations),
        _describe_unanswered_claims(record, operations),
    )
    return _check_workload(record, workload, operations), "".join(gaps)


def _check_workload(record: Record, workload: Workload, operations: Sequence[Operation]) -> HistoryResult:
    result = check_history(operations, workload.consistency_model)
    ends = [event for _, event in record.of(ev.WorkloadFinished) if event.workload == workload.name]
    disagreement = next((event.disagreement for event in ends), "")
    lost = find_missing_writes(operations, [member for event in ends for member in event.diverged])
    # An early answer may lack values that are only late, and one member's data is not the system's. A drain is exempt, because
    # it is recorded only once it is final.
    has_early_answers = workload.model == "set" or "dequeue" in workload.operations
    if disagreement or (has_early_answers and not any(event.final_read for event in ends)):
        others = tuple(anomaly for anomaly in result.anomalies if anomaly.kind != "lost")
        result = structs.replace(result, anomalies=(*lost, *others), emptied=False, doubt=disagreement or result.doubt)
    if workload.command and any(EXTRA_OUTPUT in error for error in read_errors(record.histories[workload.name].splitlines())):
        return structs.replace(result, anomalies=(), doubt=f"{EXTRA_OUTPUT}, so the recorded outcomes cannot be trusted")
    reads = MODELS[workload.consistency_model].reads
    extracting = {f for f, request in workload.requests.items() if request.value is not None and reads.get(f) == "token"}
    if bare := next(
        (
            operation
            for operation in operations
            if operation.f in extracting and (operation.outcome, operation.value) == ("ok", None)
        ),
        None,
    ):
        doubt = f"a successful {bare.f} returned no fencing token; check that its `value` matches the response"
        return structs.replace(result, doubt=doubt)
    doubt = _find_unreadable_values(record, workload) or result.doubt or _find_missed_faults(record, workload, operations)
    doubt = doubt or _find_silent_members(record, operations) or _find_untested_guarantee(workload, operations, result)
    return structs.replace(result, doubt=doubt)


def _find_unreadable_values(record: Record, workload: Workload) -> str:
    """Return a doubt if successful operations had a value that could not be extracted, because it may be corrupt data."""
    errors = read_errors(record.histories[workload.name].splitlines())
    count = sum(error.partition(": ")[2].startswith(UNREADABLE_VALUE) for error in errors)
    return f"{format_count(count, 'successful operation')} returned a value that could not be extracted" if count else ""


def _find_untested_guarantee(workload: Workload, operations: Sequence[Operation], result: HistoryResult) -> str:
    """Return why the operations could not have shown one of their model's anomalies, or an empty string."""
    outcomes = Counter((operation.f, operation.outcome) for operation in operations)
    if outcomes["cas", "fail"] >= _SUSPICIOUS_CAS_FAILURES and not outcomes["cas", "ok"]:
        return "no compare-and-set succeeded; check the workload's `cas`"
    if workload.model == "register" and outcomes["read", "ok"] <= workload.keys:
        return "no read succeeded before the final one; check the workload's `read` and `timeout`"
    if workload.model == "lock" and result.processes == 1 and all(operation.value is None for operation in operations):
        return "only one client asked for the lock, so it cannot have had two holders"
    if (
        "acquire" in workload.operations
        and all(operation.value is None for operation in operations)
        and not _was_contended(operations)
    ):
        return f"{_NO_CONTENTION}; use fewer `keys`, more `clients`, or `members: random`"
    return ""


def _was_contended(operations: Sequence[Operation]) -> bool:
    """Return whether a client was refused a lock that another may have held, by a member that also grants locks.

    A replica refuses everybody, and a member that has just been promoted or demoted did so part of the time.
    """
    grants = [operation for operation in operations if (operation.f, operation.outcome) == ("acquire", "ok")]
    first_grant = {grant.member: grant.start for grant in reversed(grants)}
    last_grant = {grant.member: grant.start for grant in grants}
    holders: dict[Hashable, Operation] = {}
    for one in operations:
        holder = holders.get(one.key)
        if (one.f, one.outcome) == ("acquire", "ok"):
            holders[one.key] = one
        elif holder is not None and one.f == "release" and one.process == holder.process:
            del holders[one.key]
        elif holder is not None and (one.f, one.outcome) == ("acquire", "fail"):
            was_granting = first_grant.get(one.member, NEVER) < one.start < last_grant.get(one.member, 0)
            if was_granting or one.member == holder.member:
                return True
    return False


def _find_missed_faults(record: Record, workload: Workload, operations: Sequence[Operation]) -> str:
    """Return why the operations did not test the run's faults, or an empty string if they did or there was no fault."""
    windows, model = fault_windows(record), MODELS[workload.consistency_model]
    if not windows:
        return ""
    began = min(window.intended for window in windows)
    ended = max(began + _SHORTEST_FAULT_NS, *(window.reverted or window.injected or window.intended for window in windows))
    if not any(
        operation.outcome == "ok" and operation.f in model.evidence and (operation.end_ns or 0) < began
        for operation in operations
    ):
        return f"no {model.noun} was acknowledged before the first fault"
    if not any(
        (operation.start_ns or 0) <= ended and (operation.end_ns is None or operation.end_ns >= began)
        for operation in operations
    ):
        return "no operation was sent during the faults; lower the workload's `every`, or hold the faults longer"
    return describe_untested_version(
        record, [operation for operation in operations if operation.f in model.evidence], noun=model.noun
    )


def _find_silent_members(record: Record, operations: Sequence[Operation]) -> str:
    """Return a doubt if a member did not say whether it holds the lock, before the first fault or at the end of the run."""
    began = min((one.intended for one in fault_windows(record)), default=NEVER)
    claims: dict[str, list[Operation]] = {}
    for one in operations:
        if one.f == "claim":
            claims.setdefault(one.member or "", []).append(one)

    def is_silent(own: Sequence[Operation]) -> bool:
        early = {one.outcome for one in own if one.outcome == "ok" or (one.end_ns or NEVER) < began}
        return {"unknown"} in (early, {one.outcome for one in own[-_LAST_CLAIMS:]})

    silent = sorted(member for member, own in claims.items() if is_silent(own))
    return f"{format_list(silent)} gave no usable answer to `claim`, and may have held the lock too" if silent else ""


def _describe_unanswered_claims(record: Record, operations: Sequence[Operation]) -> str:
    """Return a clause that names the members which left several claims in a row unanswered without being faulted, or ""."""
    faults = [(one, one.intended, one.reverted or NEVER) for one in fault_windows(record)]
    streaks, silent = Counter[str](), set[str]()
    for one in (operation for operation in operations if operation.f == "claim"):
        member, start, end = one.member or "", one.start_ns or 0, one.end_ns or NEVER
        faulted = any(began <= end and start <= ended and member in fault.affected_at(start) for fault, began, ended in faults)
        streaks[member] = streaks[member] + 1 if one.outcome == "unknown" and not faulted else 0
        silent |= {member} if streaks[member] >= _UNANSWERED_CLAIMS else set()
    return f"; {format_list(sorted(silent))} did not answer some claims, and may have held the lock then" if silent else ""


def _describe_avoided_members(record: Record, workload: Workload, operations: Sequence[Operation]) -> str:
    """Return a clause that names the members which the workload no longer tested after a fault on them, or ""."""
    reverted = {member: one.reverted for one in fault_windows(record) if one.reverted for member in one.members}

    def unused_after_fault(uses: Iterable[Operation]) -> list[str]:
        last_used = {one.member: one.start_ns or 0 for one in uses}
        return sorted(member for member, at in reverted.items() if last_used.get(member, at) < at)

    avoided = unused_after_fault(
        operation for operation in operations if operation.f in MODELS[workload.consistency_model].evidence
    )
    if avoided and workload.members == "sticky":
        return f"; no client returned to {format_list(avoided)} after the fault (see `members: each`)"
    reads = [operation for operation in operations if operation.f == "read"] if workload.model == "register" else []
    if never := {read.member or "" for read in reads} - {read.member for read in reads if read.outcome == "ok"}:
        return f"; no read succeeded on {format_list(sorted(never))}"
    unread = unused_after_fault(read for read in reads if read.outcome == "ok")
    return f"; no read succeeded on {format_list(unread)} after the fault" if unread else ""


def _find_unread_members(record: Record, workload: Workload) -> list[str]:
    """Return the members that kept refusing the final read, as replicas may."""
    return [one for _, event in record.of(ev.WorkloadFinished) if event.workload == workload.name for one in event.unread]


def _describe_unread_upgrades(record: Record, workload: Workload) -> str:
    """Return a clause if the final read did not succeed on members that ended with the new version, or ""."""
    versions = {member: one.version for one in fault_windows(record) if one.version for member in one.members}
    unread = format_list(member for member in _find_unread_members(record, workload) if versions.get(member) == "new")
    return unread and f"; the new version's data was not checked on {unread}"


def _describe_outvoted_members(record: Record, workload: Workload, operations: Sequence[Operation]) -> str:
    """Return a clause that names the members which disagreed in the final read and then refused it, or ""."""
    unread = _find_unread_members(record, workload)
    reads = (
        (
            operation
            for operation in operations
            if operation.f in ("read", "drain") and operation.outcome == "ok" and operation.value
        )
        if unread
        else ()
    )
    answers = {read.member: frozenset(map(hashable, read.value)) for read in reads}
    agreed = {values for member, values in answers.items() if member not in unread}
    others = [member for member in unread if member in answers and answers[member] not in agreed]
    return f"; {format_list(others)} returned other values before refusing the final read" if others else ""


def _describe_lock_gaps(workload: Workload, operations: Sequence[Operation]) -> str:
    """Return a clause if only one of a lock's two guarantees was tested, which is easy to overlook, or ""."""
    if workload.model != "lock":
        return ""
    if all(operation.value is None for operation in operations if operation.outcome == "ok"):
        return "; no grant had a fencing token (`value`) to check"
    competing = "acquire" in workload.operations and len({operation.process for operation in operations}) > 1
    return f"; {_NO_CONTENTION}, so only fencing tokens were checked" if competing and not _was_contended(operations) else ""


def _find_unbounded_loss(result: HistoryResult, may_lose: int) -> str:
    """Return why the period of a loss shows only how long the run was, or an empty string."""
    if _is_everything_lost(result):
        return "a loss by design leaves some values, and the final read of a key returned none"
    if result.oldest_lost:
        return "the oldest writes are among them, so older data may be lost too; make the baseline longer than `lose`"
    if result.newest_lost:
        return "the loss had not ended when the clients stopped; add a `wait` step after the fault"
    if result.recurring_loss and result.last_write_ns - (result.recurring_loss.start_ns or 0) < may_lose:
        return "the losses are far apart, so more may follow; lengthen the final `wait` step until `lose` passes without a loss"
    return ""


def _is_everything_lost(result: HistoryResult) -> bool:
    """Return whether the final read lacks every acknowledged write, or every write to one key."""
    return result.emptied or any(
        anomaly.kind == "lost" and len(anomaly.affected) >= result.acknowledged for anomaly in result.anomalies
    )


def _precedes_faults(record: Record, lost: Anomaly, *, by: int) -> bool:
    """Return whether every lost write was acknowledged more than ``by`` ns before the first fault."""
    began = min((one.intended for one in fault_windows(record)), default=0)
    return all((one.end_ns or one.start_ns or 0) + by < began for one in lost.suspects or lost.affected)


def _shortest_loss(lost: Anomaly) -> int:
    """Return the shortest time in ns within which the lost writes can have been sent. Without suspects, it is exact."""
    starts = sorted(one.start_ns or 0 for one in lost.suspects or lost.affected)
    return min(last - first for first, last in zip(starts, starts[len(lost.affected) - 1 :], strict=False))


def _describe_when(record: Record, operations: Sequence[Operation]) -> str:
    """Return a clause that places operations in time, relative to the injection that they followed or else to the first."""
    windows = fault_windows(record)
    first, last = (
        min(operation.start_ns or 0 for operation in operations),
        max(operation.end_ns or 0 for operation in operations),
    )
    if not windows:
        return ""
    window = next((one for one in reversed(windows) if one.intended <= last and one.intended - first < 10**9), windows[0])
    (begin, begin_side), (end, end_side) = (
        (format_duration(abs(time - window.intended)), "before" if time < window.intended else "after")
        for time in (first, last)
    )
    fault = f"the {window.fault}"
    if sum(one.fault == window.fault for one in windows) > 1:
        fault += f" of {format_list(window.members)}" * bool(window.version) + f" ({window.node})"
    sent = max(operation.start_ns or 0 for operation in operations)
    later = dict.fromkeys(
        f"the {one.fault}"
        for one in windows
        if one.intended > window.intended and (one.injected or one.intended) > sent and one.fault != window.fault
    )
    fault += f", and before {format_list(later)}" if later else ""  # a later fault can destroy earlier writes
    if len(operations) == 1 or (begin, begin_side) == (end, end_side):
        return f", {end} {end_side} {fault}"
    if end_side == "before":
        begin, end = end, begin  # the smaller duration comes first
    begin += "" if begin_side == end_side else f" {begin_side}"
    return f", all between {begin} and {end} {end_side} {fault}"


def _to_witness(operation: Operation, blame: str) -> WitnessOperation:
    argument = "" if operation.value is None and operation.f != "read" else f" {format_value(operation.value)}"
    at = f" at {operation.member}" if operation.member else ""
    description = f"client {operation.process}{at}: {operation.f}{argument}, {blame.upper() or operation.outcome}"
    return WitnessOperation(description=description, start=operation.start_ns or 0, end=operation.end_ns, wrong=bool(blame))


def _build_hint(record: Record, workload: Workload, result: HistoryResult, verdict: VerdictName) -> str:
    """Return the commonest errors if the history lacks evidence, and otherwise how to see the history of a failure."""
    if _is_everything_lost(result):
        return "the final read returned none of the values; check that the workload extracts them correctly"
    if verdict == "inconclusive":
        errors = Counter(read_errors(record.histories[workload.name].splitlines())).most_common(3)
        return "the most frequent errors: " + "; ".join(f"{error} ({count}×)" for error, count in errors) if errors else ""
    if workload.model == "register" and result.anomalies and not result.values_read:
        return "no read returned a value; check that the workload extracts it correctly"
    command = f"meshkit-chaos export-history RUN --workload {workload.name}"
    return f"`{command}` prints every operation, where RUN is the run's directory" if verdict == "fail" else ""
