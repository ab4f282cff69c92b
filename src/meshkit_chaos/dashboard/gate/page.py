"""The Gate page: the gate's decision on the newest build, the overrides and the gate log."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from collections.abc import Set as AbstractSet
from typing import Final

from msgspec import Struct, structs

from meshkit_chaos.dashboard.gate.decision_log import DecisionLog, decision_log
from meshkit_chaos.dashboard.shared import paths
from meshkit_chaos.dashboard.shared.wording import minute
from meshkit_chaos.dashboard.sources import Sources
from meshkit_chaos.gate.decision import EVIDENCE, GOOD, Comparison, Decision, Item, OverrideUse
from meshkit_chaos.gate.log import Chain, LogEntry
from meshkit_chaos.gate.overrides import Override, Overrides
from meshkit_chaos.gate.stored_decisions import used_overrides
from meshkit_chaos.judge.phrases import say_share
from meshkit_chaos.judge.verdict import VerdictName
from meshkit_chaos.report.escape import one_line
from meshkit_chaos.report.gate_words import headline, name, ordered, released, story

ENOUGH_POWER: Final = 0.8
"""The statistical power below which an undetected regression may still exist."""
MAX_ITEMS: Final = 90
"""The maximum number of decision items on the page."""


class ComparisonLine(Struct, frozen=True, kw_only=True):
    """A table row that compares one objective with an earlier release.

    ``power`` is the probability that a regression would have been detected.
    """

    objective: str
    kind: str
    release: str
    result: str
    tone: VerdictName
    sentence: str
    p: str
    needs: str
    power: str


class ItemLine(Struct, frozen=True, kw_only=True):
    """A table row for one item of the gate's decision, such as a scenario under one requirement.

    ``story`` holds labelled details: since when it fails, the last good build, and what would open the gate.
    """

    about: str
    href: str
    tone: VerdictName
    code: str
    sentence: str
    shadow: bool
    good: bool
    story: tuple[tuple[str, str], ...]
    comparisons: tuple[ComparisonLine, ...]


class OverrideLine(Struct, frozen=True, kw_only=True):
    """A table row for one override. ``use`` describes whether the decision on the newest build used it."""

    id: str
    scenario: str
    objective: str
    accepts: str
    reason: str
    ticket: str
    who: str
    created: str
    expires: str
    state: str
    use: str
    anchor: str


class GatePage(Struct, frozen=True, kw_only=True):
    """The template values for the Gate page. ``headline`` is empty if there is no policy or no build to decide on."""

    headline: str
    open: bool
    subject: str
    items: tuple[ItemLine, ...]
    notes: tuple[str, ...]
    overrides: tuple[OverrideLine, ...]
    log: DecisionLog


def gate_page(
    decision: Decision | None,
    overrides: Overrides,
    chain: Chain | None,
    *,
    now: int,
    here: str,
    known: AbstractSet[str],
    stored: Sequence[Decision] = (),
) -> GatePage:
    """Build the values for the Gate page from the current decision, the overrides and the gate log.

    ``chain`` is the verified log, or None if there is no log. ``known`` holds the scenarios that have a page, and ``stored``
    the decisions in the history.
    """
    uses = {one.id: one for one in decision.overrides} if decision is not None else {}
    in_file = {one.digest for one in overrides.entries}
    lines = [_override(one, uses, now=now, read_from_ref=overrides.protected) for one in overrides.entries]
    lines = [structs.replace(one, state="revoked") if one.id in overrides.revoked else one for one in lines]
    lines += [_used_once(one, now=now) for one in used_overrides(stored) if one.digest not in in_file]
    items = ordered(decision)[:MAX_ITEMS] if decision is not None else ()
    return GatePage(
        headline=headline(decision) if decision is not None else "",
        open=decision.open if decision is not None else False,
        subject=released(decision) if decision is not None else "",
        items=tuple(_item(item, here=here, known=known) for item in items),
        notes=_notes(decision) if decision is not None else (),
        overrides=tuple(sorted(lines, key=lambda one: one.expires, reverse=True)),
        log=decision_log(chain, stored),
    )


def _notes(decision: Decision) -> tuple[str, ...]:
    """Return the decision's notes, preceded by a notice if some of its items are not shown."""
    more = len(decision.items) - MAX_ITEMS
    cut = (f"{more} more are not shown; `meshkit-chaos gate check` lists all of them",) if more > 0 else ()
    return (*cut, *(one_line(note) for note in decision.notes))


def waived_scenarios(entries: Sequence[LogEntry]) -> frozenset[tuple[str, str]]:
    """Return the pairs of commit and scenario whose failures a logged gate decision waived."""
    found = set()
    for entry in entries:
        subject = entry.body.get("subject")
        commit = subject.get("commit", "") if isinstance(subject, dict) else ""
        if entry.kind == "decision" and commit:
            items = (item for item in entry.mappings("items") if item.get("code") == "waived")
            found |= {(str(commit), str(item.get("scenario", ""))) for item in items}
    return frozenset(found)


def _item(item: Item, *, here: str, known: AbstractSet[str]) -> ItemLine:
    """Build the table row for one item of the gate's decision, linking to its scenario if that is ``known``."""
    tone: VerdictName = "fail" if item.code in EVIDENCE else "inconclusive"
    if item.code in GOOD:
        tone = "invalid" if item.code == "waived" else "pass"
    return ItemLine(
        about=name(item),
        href=paths.relative(paths.scenario(item.scenario), here=here) if item.scenario in known else "",
        tone=tone,
        code=item.code,
        sentence=one_line(item.sentence),
        shadow=item.mode == "shadow",
        good=item.code in GOOD,
        story=tuple((label, value) for label, value in story(item) if label != "compared"),
        comparisons=tuple(map(_comparison, item.comparisons)),
    )


def _comparison(one: Comparison) -> ComparisonLine:
    """Build the table row for a statistical comparison with an earlier release."""
    seen = one.power >= ENOUGH_POWER
    return ComparisonLine(
        objective=one_line(one.objective),
        kind=one.kind,
        release=one_line(one.release),
        result="worse" if one.worse else "inconclusive" if one.blind else "not worse" if seen else "no regression detected",
        tone="fail" if one.worse else "pass" if seen and not one.blind else "inconclusive",
        sentence=one_line(one.sentence),
        p=f"{one.p:.2g}",
        needs=f"{one.level:.2g}",
        power=say_share(one.power),
    )


def _use(use: OverrideUse, *, read_from_ref: bool) -> str:
    """Describe whether the current decision used an override, and if not, why.

    ``read_from_ref`` is true if the overrides were read from a protected branch rather than a local file.
    """
    if use.refusal == "unprotected" and not read_from_ref:
        return (
            "not used: the dashboard read this override from a local file, and `meshkit-chaos gate check` uses only "
            "overrides on a protected branch"
        )
    return f"not used: {one_line(use.sentence)}" if use.refusal else "used for this build"


def _override(one: Override, uses: Mapping[str, OverrideUse], *, now: int, read_from_ref: bool) -> OverrideLine:
    """Build the table row for an override, with its state at ``now`` and its use in the current decision."""
    use = uses.get(one.id)
    return OverrideLine(
        id=one_line(one.id),
        scenario=one_line(one.scenario),
        objective=one_line(one.objective),
        accepts=str(one.accept),
        reason=one_line(one.reason),
        ticket=one_line(one.ticket),
        who=one_line(f"{one.author}, approved by {one.approver}"),
        created=minute(one.created),
        expires=minute(one.expires),
        state="expired" if one.expires <= now else "active" if one.created <= now else "not active yet",
        use=_use(use, read_from_ref=read_from_ref) if use is not None else "",
        anchor=paths.override_anchor(one.digest),
    )


def _used_once(one: Override, *, now: int) -> OverrideLine:
    """Build the table row for an override that exists only in the history, and not in the overrides file.

    Such an override was approved for a single run, or has been deleted from the file.
    """
    build = one_line(one.subject.get("commit") or one.subject.get("digest", ""))
    use = f"used for {build}; it is not in the overrides file, so it applied to that decision only"
    return structs.replace(_override(one, {}, now=now, read_from_ref=False), state="not in the file", use=use)


def gate_text(sources: Sources, here: str, parameters: Mapping[str, str]) -> str:
    """Render the Gate page as HTML."""
    del parameters
    now = sources.clock.wall_ns()
    overrides = sources.gate_files.overrides()
    answer = sources.gate_answer(overrides)
    known = {one.scenario for one in sources.reader.known()}
    stored = sources.gate_files.decisions()
    made = gate_page(answer.decision, overrides, sources.gate_log(), now=now, here=here, known=known, stored=stored)
    return sources.page("gate.html.j2", here=here, title="Gate", gate=made, deciding=not answer.current)
