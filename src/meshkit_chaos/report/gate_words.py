"""The phrases and ordering that all reports of a gate decision share."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from meshkit_chaos.clock import minute
from meshkit_chaos.gate.decision import EVIDENCE, GOOD, Comparison, Decision, Item, Sighting
from meshkit_chaos.gate.log import LogEntry
from meshkit_chaos.report.escape import clipped, one_line

SIGN: Final = {"good": "✓", "bad": "✗", "unknown": "?"}


def headline(decision: Decision) -> str:
    """Return "OPEN" or "BLOCKED", followed by the gate decision's explanation."""
    return f"{'OPEN' if decision.open else 'BLOCKED'}: {one_line(decision.sentence)}"


def sign(item: Item) -> str:
    """Return ✓ for a good gate item, ✗ if there is evidence against it, and ? if evidence is missing."""
    return SIGN["good"] if item.code in GOOD else SIGN["bad"] if item.code in EVIDENCE else SIGN["unknown"]


def name(item: Item) -> str:
    """Return what a gate item is about: its scenario, its requirement, or "the policy"."""
    return one_line(item.scenario or (f"requirement {item.requirement}" if item.requirement else "the policy"))


def build(subject: Mapping[str, str]) -> str:
    """Return a short name for the build under test: its commit, or else all of its labels."""
    commit = subject.get("commit")
    return clipped(one_line(f"commit {commit}" if commit else pairs(subject)), 80)


def pairs(subject: Mapping[str, str]) -> str:
    """Format a build's labels as comma-separated ``key=value`` pairs, or as "not specified"."""
    return ", ".join(f"{one_line(key)}={one_line(value)}" for key, value in subject.items()) or "not specified"


def seen(sighting: Sighting) -> str:
    """Format the time, build and verdict of a first bad or last good result."""
    return f"{minute(sighting.at)}, {build(sighting.subject)} ({sighting.verdict})"


def story(item: Item) -> tuple[tuple[str, str], ...]:
    """Return a gate item's details as label and text pairs: first bad, last good, remedy, notes and comparisons."""
    lines: list[tuple[str, str]] = []
    if item.first_bad is not None:
        lines.append(("since", seen(item.first_bad)))
    if item.code not in GOOD and item.last_good is not None:
        lines.append(("last good", seen(item.last_good)))
    if item.code not in GOOD and item.remedy:
        lines.append(("to open", one_line(item.remedy)))
    lines += [("note", one_line(note)) for note in item.notes]
    lines += [("compared", comparison(one)) for one in item.comparisons]
    return tuple(lines)


def comparison(one: Comparison) -> str:
    """Format a regression comparison as one line, with its conclusion, p-value, threshold and statistical power."""
    worse = "worse" if one.worse else "inconclusive" if one.blind else "not worse"
    numbers = f"p = {one.p:.2g}, threshold {one.level:.2g}, smallest possible {one.least:.2g}; power {one.power * 100:.0f} %"
    return one_line(f"{one.objective}, {one.kind}: {worse}: {one.sentence} ({numbers})")


def released(decision: Decision) -> str:
    """Describe the build that a gate decision is about: its labels, its digests, and how results were matched to it."""
    digests = ", ".join(f"{key} {value[:12]}" for key, value in decision.digests.items())
    stated = pairs(decision.subject) + (f"; {one_line(digests)}" if digests else "")
    return f"{stated} (matched by {decision.match})"


def ordered(decision: Decision) -> list[Item]:
    """Return a gate decision's items in reading order: failures, missing evidence, good items, and then shadow items."""
    return sorted(decision.items, key=lambda item: (item.mode == "shadow", not item.blocks, item.code not in EVIDENCE))


def logged(entry: LogEntry) -> str:
    """Format a gate log entry as one line. For a decision, include the build and whether the gate was open."""
    sentence = str(entry.body.get("sentence", ""))
    subject = entry.body.get("subject")
    if entry.kind != "decision" or not isinstance(subject, dict):
        return f"{entry.kind} {sentence}"
    about = build({str(key): str(value) for key, value in subject.items()})
    return f"{entry.kind} {about}: {'OPEN' if entry.body.get('open') is True else 'BLOCKED'}: {sentence}"


def log_line(decision: Decision) -> str:
    """Return the head of the gate log that records a decision, or a note that no log was given."""
    return decision.log_head or "none, because no --log file was given"
