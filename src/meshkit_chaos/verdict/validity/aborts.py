"""Findings on how a run went, apart from its objectives: its outcome, missing steps and problems of the tool.

A run that ended early is at best inconclusive, because what it did not do or observe is no evidence. Its objectives can still
fail.
"""

from collections.abc import Iterator

from msgspec import UNSET

from meshkit_chaos.base.formatting import format_count, format_list
from meshkit_chaos.plan.nodes import AdjustNode, HoldNode, InjectNode, Node, OmittedFaultNode, RevertNode, UntilNode
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import Record
from meshkit_chaos.verdict.model import Finding, OutcomeName
from meshkit_chaos.verdict.validity.outside_changes import find_outside_changes


def outcome_of(record: Record) -> OutcomeName:
    """Return the outcome in the journal's last entry, or ``crashed`` if that entry is not ``run.finished``."""
    last = record.entries[-1].event if record.entries else None
    return last.outcome if isinstance(last, ev.RunFinished) else "crashed"


def judge_outcome(record: Record) -> Finding:
    """Return a finding on whether the run completed, with the reason if it was stopped."""
    outcome = outcome_of(record)
    stops = list(_find_interruptions(record))
    evidence = tuple(seq for seq, _ in stops)
    if outcome == "completed" and not stops:
        return Finding(
            about="outcome", id="completed", verdict="pass", sentence="the run completed", evidence=_last_entry_evidence(record)
        )
    reason = format_list(dict.fromkeys(_abort_reasons(record) or (sentence for _, sentence in stops)))
    ending = {"crashed": "the run crashed: its journal has no final entry", "aborted": "the run was aborted"}.get(
        outcome, "the run is recorded as completed, but it was interrupted"
    )
    if record.first(ev.WriterChanged) is not None:
        ending = "the run did not finish"
    sentence = f"{ending} ({reason})" if reason else ending
    return Finding(
        about="outcome",
        id="completed",
        verdict="inconclusive",
        sentence=sentence,
        evidence=evidence or _last_entry_evidence(record),
    )


def _abort_reasons(record: Record) -> list[str]:
    """Return why a run was aborted, followed by why the watchdog or ``recover`` took over its journal, if they did.

    Without an abort, return an empty list.
    """
    aborts = [event.reason for _, event in record.of(ev.AbortDecided)]
    takeovers = [
        f"{'`recover`' if event.writer == 'recover' else f'the {event.writer}'} took over: {event.reason}"
        for _, event in record.of(ev.WriterChanged)
    ]
    return aborts + takeovers if aborts else []


def _last_entry_evidence(record: Record) -> tuple[int, ...]:
    """Return the sequence number of the last journal entry as evidence, or nothing for an empty journal."""
    return (record.entries[-1].seq,) if record.entries else ()


def _find_interruptions(record: Record) -> Iterator[tuple[int, str]]:  # one case per event kind reads best
    """Yield the sequence number and a description of each journal event that interrupted the run."""
    for entry in record.entries:
        match entry.event:
            case ev.SignalReceived() as event:
                yield entry.seq, f"{event.signal} received"
            case ev.GuardTripped() as event:
                yield entry.seq, f"guard rail on {event.indicator}: {event.detail}"
            case ev.WatchdogDied():
                yield entry.seq, "the watchdog died"
            case ev.WriterChanged() as event:
                yield (
                    entry.seq,
                    f"{'`recover`' if event.writer == 'recover' else f'the {event.writer}'} took over: {event.reason}",
                )
            case ev.AbortDecided() as event:
                yield entry.seq, event.reason
            case ev.RunFinished() if entry is not record.entries[-1]:
                yield entry.seq, "the journal has entries after its final entry"
            case _:
                continue


def judge_steps(record: Record) -> Iterator[Finding]:
    """Yield an inconclusive finding if a run is recorded as completed although a planned step never finished."""
    if record.started is None or outcome_of(record) != "completed":
        return
    done = _completed_nodes(record)
    missing = [node for node in record.started.plan.nodes if node.id not in done and not isinstance(node, InjectNode)]
    if missing:
        steps = format_list(node.id for node in missing)
        yield Finding(
            about="outcome",
            id="steps-done",
            verdict="inconclusive",
            sentence=f"{format_count(len(missing), 'planned step')} never finished, although the run is recorded as completed: "
            f"{steps}",
        )


def _completed_nodes(record: Record) -> set[str]:
    """Return the ids of the operations in a run's plan, other than injections, that ended as planned.

    A wait for an indicator that timed out counts only if its step may continue.
    """
    assert record.started is not None
    nodes: dict[str, Node] = {node.id: node for node in record.started.plan.nodes}
    ended = {
        event.node for _, event in record.of(ev.HoldDone) if isinstance(nodes.get(event.node), HoldNode | OmittedFaultNode)
    }
    for _, event in record.of(ev.ConditionDone):
        node = nodes.get(event.node)
        if isinstance(node, UntilNode) and (event.met or node.or_go_on):
            ended.add(node.id)
    reverted = {event.node for _, event in record.of(ev.RevertDone)}
    ended |= {event.node for _, event in record.of(ev.AdjustDone) if isinstance(nodes.get(event.node), AdjustNode)}
    return ended | {node.id for node in nodes.values() if isinstance(node, RevertNode) and node.injection in reverted}


def judge_problems(record: Record) -> Iterator[Finding]:
    """Yield an informational finding for each problem in the tool itself during the run.

    These do not affect the verdict, because any samples that they cost already count as unknown. A change from outside
    the run does, because it may have repaired the system or weakened the fault.
    """
    disturbed = bool(find_outside_changes(record))
    for entry, event in record.of(ev.ProblemNoted):
        yield Finding(
            about="outcome",
            id=f"problem-{entry.seq}",
            verdict="fail" if event.lost_writes else "inconclusive",
            sentence=f"{event.where}: {event.message}",
            evidence=(entry.seq,),
            informational=not (event.rules_out_pass or event.lost_writes) and (not disturbed or event.outside_at is UNSET),
        )
