"""The phrases and ordering that all reports of a gate decision share."""

from collections.abc import Mapping
from typing import Final

from meshkit_chaos.base.clock import format_utc_minute
from meshkit_chaos.base.escaping import one_line, truncate
from meshkit_chaos.base.formatting import format_count
from meshkit_chaos.gate.log.audit import LogEntry
from meshkit_chaos.gate.model import (
    FAILURE_CODES,
    PASSING_CODES,
    RULES,
    Comparison,
    Decision,
    Item,
    OverrideUse,
    Sighting,
)

SIGN: Final = {"good": "✓", "bad": "✗", "unknown": "?"}


def format_headline(decision: Decision) -> str:
    """Return "OPEN" or "BLOCKED", followed by the gate decision's explanation."""
    return f"{'OPEN' if decision.open else 'BLOCKED'}: {one_line(decision.sentence)}"


def item_symbol(item: Item) -> str:
    """Return the symbol for one check of a release gate decision: ✓ passed, ✗ failed, or ? if evidence is missing."""
    return SIGN["good"] if item.code in PASSING_CODES else SIGN["bad"] if item.code in FAILURE_CODES else SIGN["unknown"]


def item_name(item: Item) -> str:
    """Return what one check of a release gate decision is about: its scenario, its requirement, or "the policy"."""
    return one_line(item.scenario or (f"requirement {item.requirement}" if item.requirement else "the policy"))


def format_build(subject: Mapping[str, str]) -> str:
    """Return a short name for the build under test: its commit, or else all of its labels."""
    commit = subject.get("commit")
    return truncate(one_line(f"commit {commit}" if commit else format_labels(subject)), 80)


def format_labels(subject: Mapping[str, str]) -> str:
    """Format a build's labels as comma-separated ``key=value`` pairs, or as "not specified"."""
    return ", ".join(f"{one_line(key)}={one_line(value)}" for key, value in subject.items()) or "not specified"


def format_sighting(sighting: Sighting) -> str:
    """Format the time, build and verdict of a past result, such as a scenario's first failure or last pass."""
    where = f" in {one_line(cluster)}" if (cluster := sighting.subject.get("cluster")) else ""
    return f"{format_utc_minute(sighting.at)}, {format_build(sighting.subject)} ({sighting.verdict}{where})"


def item_details(item: Item) -> tuple[tuple[str, str], ...]:
    """Return the details of one check of a release gate decision, as pairs of a label and a text.

    They are the rule, the first failure, the last pass, how to open the gate, remarks, and regression tests.
    """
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
    """Format a regression comparison as one line, with its conclusion, p-value, threshold and statistical power."""
    worse = "worse" if result.worse else "inconclusive" if result.underpowered else "not worse"
    numbers = (
        f"p = {result.p:.2g}, threshold {result.level:.2g}, smallest possible {result.least:.2g}; power "
        f"{result.power * 100:.0f} %"
    )
    return one_line(f"{result.objective}, {result.kind}: {worse}: {result.sentence} ({numbers})")


def describe_candidate(decision: Decision) -> str:
    """Describe the build that a release gate decision is about: its labels, its digests, and how results were matched."""
    digests = ", ".join(f"{key} {value[:12]}" for key, value in decision.digests.items())
    stated = format_labels(decision.subject) + (f"; {one_line(digests)}" if digests else "")
    return f"{stated} (matched by {decision.match})"


def sort_items(decision: Decision) -> list[Item]:
    """Return the checks of a release gate decision in reading order.

    Failures come first, then missing evidence, then passes, and last the report-only (shadow) checks.
    """
    return sorted(decision.items, key=lambda item: (item.mode == "shadow", not item.blocks, item.code not in FAILURE_CODES))


def overrides_to_list(decision: Decision) -> tuple[list[OverrideUse], str]:
    """Return the overrides that a report lists, and a sentence that counts the others, or an empty string.

    Entries are never removed from the overrides file, so most of them belong to earlier builds.
    """
    old = [use for use in decision.overrides if use.refusal == "other-subject"]
    sentence = f"not listed: {format_count(len(old), 'override')} for other builds; see --format json" if old else ""
    return [use for use in decision.overrides if use not in old], sentence


def format_log_entry(entry: LogEntry) -> str:
    """Format a gate log entry as one line. For a decision, include the build and whether the gate was open."""
    sentence = str(entry.body.get("sentence", ""))
    subject = entry.body.get("subject")
    if entry.kind != "decision" or not isinstance(subject, dict):
        return f"{entry.kind} {sentence}"
    build_name = format_build({str(key): str(value) for key, value in subject.items()})
    return f"{entry.kind} {build_name}: {'OPEN' if entry.body.get('open') is True else 'BLOCKED'}: {sentence}"


def format_log_head(decision: Decision) -> str:
    """Return the hash of the newest entry in the release gate's audit log, or a remark that no log was given."""
    return decision.log_head or "none, because no --log file was given"
