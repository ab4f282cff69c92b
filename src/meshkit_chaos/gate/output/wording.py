"""The phrases and ordering that all reports of a gate decision share."""

from collections.abc import Mapping
from typing import Final

from meshkit_chaos.base.clock import format_utc_minute
from meshkit_chaos.base.escaping import one_line, truncate
from meshkit_chaos.base.formatting import format_count
from meshkit_chaos.gate.log.audit import LogEntry
from meshkit_chaos.gate.model import FAILURE_CODES, PASSING_CODES, RULES, Comparison, Decision, Item, OverrideUse, Sighting

SIGN: Final = {"good": "✓", "bad": "✗", "unknown": "?"}


def format_headline(decision: Decision) -> str:
    return f"{'OPEN' if decision.open else 'BLOCKED'}: {one_line(decision.sentence)}"


def item_symbol(item: Item) -> str:
    return SIGN["good"] if item.code in PASSING_CODES else SIGN["bad"] if item.code in FAILURE_CODES else SIGN["unknown"]


def item_name(item: Item) -> str:
    return one_line(item.scenario or (f"requirement {item.requirement}" if item.requirement else "the policy"))


def format_build(subject: Mapping[str, str]) -> str:
    commit = subject.get("commit")
    return truncate(one_line(f"commit {commit}" if commit else format_labels(subject)), 80)


def format_labels(subject: Mapping[str, str]) -> str:
    return ", ".join(f"{one_line(key)}={one_line(value)}" for key, value in subject.items()) or "not specified"


def format_sighting(sighting: Sighting) -> str:
    where = f" in {one_line(cluster)}" if (cluster := sighting.subject.get("cluster")) else ""
    return f"{format_utc_minute(sighting.at)}, {format_build(sighting.subject)} ({sighting.verdict}{where})"


def item_details(item: Item) -> tuple[tuple[str, str], ...]:
    lines: list[tuple[str, str]] = []
    if item.rule in RULES:
        lines.append(("rule", f"{item.rule}: {RULES[item.rule]}"))
    if item.code not in PASSING_CODES and item.first_bad is not None:
        lines.append(("since", format_sighting(item.first_bad) + ", or earlier" * (item.last_good is None)))
    if item.code not in PASSING_CODES and item.last_good is not None:
        lines.append(("last good", format_sighting(item.last_good)))
    if item.code not in PASSING_CODES and item.remedy:
        lines.append(("to open", one_line(item.remedy)))
    lines += [("note", one_line(note)) for note in item.notes]
    lines += [("compared", format_comparison(one)) for one in item.comparisons]
    return tuple(lines)


def format_comparison(result: Comparison) -> str:
    worse = "worse" if result.worse else "inconclusive" if result.underpowered else "not worse"
    numbers = (
        f"p = {result.p:.2g}, threshold {result.level:.2g}, smallest possible {result.least:.2g}; power "
        f"{result.power * 100:.0f} %"
    )
    return one_line(f"{result.objective}, {result.kind}: {worse}: {result.sentence} ({numbers})")


def describe_candidate(decision: Decision) -> str:
    digests = ", ".join(f"{key} {value[:12]}" for key, value in decision.digests.items())
    stated = format_labels(decision.subject) + (f"; {one_line(digests)}" if digests else "")
    return f"{stated} (matched by {decision.match})"


def sort_items(decision: Decision) -> list[Item]:
    """Return the failures, then the missing evidence, then the passes, and last the items in shadow mode."""
    return sorted(decision.items, key=lambda item: (item.mode == "shadow", not item.blocks, item.code not in FAILURE_CODES))


def overrides_to_list(decision: Decision) -> tuple[list[OverrideUse], str]:
    """Return the overrides to list, and a sentence that counts those of other builds, which are most of a file."""
    old = [use for use in decision.overrides if use.refusal == "other-subject"]
    sentence = f"not listed: {format_count(len(old), 'override')} for other builds; see --format json" if old else ""
    return [use for use in decision.overrides if use.refusal != "other-subject"], sentence


def format_log_entry(entry: LogEntry) -> str:
    sentence = str(entry.body.get("sentence", ""))
    subject = entry.body.get("subject")
    if entry.kind != "decision" or not isinstance(subject, dict):
        return f"{entry.kind} {sentence}"
    build_name = format_build({str(key): str(value) for key, value in subject.items()})
    return f"{entry.kind} {build_name}: {'OPEN' if entry.body.get('open') is True else 'BLOCKED'}: {sentence}"


def format_log_head(decision: Decision) -> str:
    return decision.log_head or "none, because no --log file was given"
