"""Keeps a failure visible when a later step of the scenario goes wrong.

``invalid`` outranks ``fail``, and a rerun replaces it. But a broken system often spoils the next step itself: after a split
brain, for example, too many members match the role ``leader``.
"""

from collections.abc import Callable, Iterable, Sequence

from msgspec import structs

from meshkit_chaos.faults.builtin.upgrade import UPGRADE
from meshkit_chaos.plan.nodes import InjectNode
from meshkit_chaos.verdict.failure_causes import CRASH_PREFIX
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import Record, fault_windows
from meshkit_chaos.verdict.model import Finding
from meshkit_chaos.verdict.record_prefix import cut_at
from meshkit_chaos.verdict.validity.checks import find_lost_effects


def keep_earlier_failures(
    record: Record, findings: Sequence[Finding], evaluate: Callable[[Record], Iterable[Finding]]
) -> Sequence[Finding]:
    """Make the invalid findings on faults inconclusive, if the system failed under the faults that came before them.

    ``evaluate`` returns the findings for a part of the record.
    """
    failed = _failure_ids(findings)
    if not failed or record.started is None:
        return findings
    steps = {f"fault-bit-{node.id}": node for node in record.started.plan.nodes if isinstance(node, InjectNode)}
    spoiled = {steps[finding.id].id for finding in findings if finding.id in steps and finding.verdict == "invalid"}
    ended_early = {one.node: lost[0][0] for one in fault_windows(record) if (lost := find_lost_effects(record, one))}
    starts = (
        ended_early.get(one.event.node, one)
        for one in record.entries
        if isinstance(one.event, ev.FaultIntended | ev.FaultFailed) and one.event.node in spoiled
    )
    first = min(starts, key=lambda entry: entry.seq, default=record.entries[0])
    effective = {
        steps[finding.id].id for finding in findings if finding.id in steps and finding.verdict == "pass"
    } | ended_early.keys()
    earlier = {event.fault for entry, event in record.of(ev.FaultIntended) if event.node in effective and entry.seq < first.seq}
    has_crash = any(name.startswith(CRASH_PREFIX) for name in failed)
    if has_crash:  # it needs no proof of a fault's effect, and may itself have prevented that proof
        earlier |= {event.fault for _, event in record.of(ev.FaultIntended)}
    is_upgrade = any(node.step.fault == UPGRADE.kind for node in steps.values())
    if not earlier or (is_upgrade and UPGRADE.kind not in earlier):  # before an upgrade, only the old version can have failed
        return findings
    is_in_doubt = not has_crash and _may_have_caused_harm(record, spoiled)
    if is_in_doubt and failed.isdisjoint(_failure_ids(evaluate(cut_at(record, first.t)))):
        return findings
    return [
        structs.replace(finding, verdict="inconclusive") if finding.id in steps and steps[finding.id].id in spoiled else finding
        for finding in findings
    ]


def _failure_ids(findings: Iterable[Finding]) -> set[str]:
    return {finding.id for finding in findings if finding.verdict == "fail" and not finding.informational}


def _may_have_caused_harm(record: Record, nodes: set[str]) -> bool:
    """Return whether one of these injections took effect in part, or failed halfway through its actions."""
    windows = [window for window in fault_windows(record) if window.node in nodes]
    # A later observation replaces an earlier one: a network rule that was in place may have met no packet.
    effects = {(event.node, event.member): event.bit for _, event in record.of(ev.EffectObserved) if event.node in nodes}
    return any(effects.values()) or any(window.injected is None or find_lost_effects(record, window) for window in windows)
