"""The Gate page: the gate's decision on the newest build, the overrides and the gate log."""

from collections.abc import Mapping, Sequence
from collections.abc import Set as AbstractSet
from itertools import accumulate
from typing import Final

from msgspec import Struct, structs

from meshkit_chaos.base.escaping import one_line
from meshkit_chaos.base.formatting import format_share
from meshkit_chaos.dashboard import urls
from meshkit_chaos.dashboard.answers import Row, answer_default_branch
from meshkit_chaos.dashboard.pages.gate_log import DecisionLog, build_decision_log
from meshkit_chaos.dashboard.row_details import Step, split_remedy
from meshkit_chaos.dashboard.sources import DataSources
from meshkit_chaos.gate.log.audit import VerifiedLog
from meshkit_chaos.gate.log.stored import used_overrides
from meshkit_chaos.gate.model import PASSING_CODES, Comparison, Decision, Item, OverrideUse
from meshkit_chaos.gate.output.wording import (
    describe_candidate,
    format_build,
    format_headline,
    item_details,
    item_name,
    sort_items,
)
from meshkit_chaos.gate.overrides.model import Override, Overrides
from meshkit_chaos.history.trends.formats import format_minute
from meshkit_chaos.slo.json_codec import encode
from meshkit_chaos.verdict.model import VerdictName

MIN_POWER: Final = 0.8
"""The statistical power below which an undetected regression may still exist."""
_MAX_ITEMS_BYTES: Final = 110_000


class ComparisonRow(Struct, frozen=True, kw_only=True):
    """A row on the Gate page that statistically compares one objective of the newest build with an earlier release.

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


class DecisionItemRow(Struct, frozen=True, kw_only=True):
    """A table row for one check in the release gate's decision, such as one scenario under one requirement.

    ``story`` holds labelled details, such as since when it fails. ``steps`` would open the gate.
    """

    about: str
    href: str
    tone: str
    code: str
    sentence: str
    shadow: bool
    good: bool
    story: tuple[tuple[str, str], ...]
    steps: tuple[Step, ...]
    comparisons: tuple[ComparisonRow, ...]


class OverrideRow(Struct, frozen=True, kw_only=True):
    """A table row for one override. ``use`` describes whether the decision on the newest build used it."""

    id: str
    build: str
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
    items: tuple[DecisionItemRow, ...]
    notes: tuple[str, ...]
    overrides: tuple[OverrideRow, ...]
    log: DecisionLog


def build_gate_page(
    decision: Decision | None,
    overrides: Overrides,
    chain: VerifiedLog | None,
    *,
    now: int,
    page_path: str,
    known: AbstractSet[str],
    stored: Sequence[Decision] = (),
) -> GatePage:
    """Build the values for the Gate page from the current decision, the overrides and the gate log.

    ``chain`` is the verified log, or None if there is no log. ``known`` holds the scenarios that have a page, and ``stored``
    the decisions in the history.
    """
    uses = {one.id: one for one in decision.overrides} if decision is not None else {}
    in_file = {one.digest for one in overrides.entries}
    rows = [_build_override_row(one, uses, now=now, read_from_ref=overrides.protected) for one in overrides.entries]
    revoked = {*overrides.revoked, *(use.id for use in uses.values() if use.refusal == "revoked")}
    rows = [structs.replace(one, state="revoked") if one.id in revoked else one for one in rows]
    rows += [_build_unlisted_override_row(one, now=now) for one in used_overrides(stored) if one.digest not in in_file]
    items = _select_items(decision) if decision is not None else ()
    return GatePage(
        headline=format_headline(decision) if decision is not None else "",
        open=decision.open if decision is not None else False,
        subject=describe_candidate(decision) if decision is not None else "",
        items=tuple(_build_item_row(item, page_path=page_path, with_page=known) for item in items),
        notes=_collect_notes(decision, shown=len(items)) if decision is not None else (),
        overrides=tuple(sorted(rows, key=lambda one: one.expires, reverse=True)),
        log=build_decision_log(chain, stored),
    )


def _select_items(decision: Decision) -> list[Item]:
    """Return as many items as fit on the page, worst first."""
    items = sort_items(decision)
    sizes = (700 + 3 * len(encode(item)) // 2 + 400 * len(item.commands) for item in items)
    return items[: max(1, sum(total <= _MAX_ITEMS_BYTES for total in accumulate(sizes)))]


def _collect_notes(decision: Decision, *, shown: int) -> tuple[str, ...]:
    """Return the remarks of a release gate decision, preceded by a notice if the page omits some of its checks."""
    omitted = len(decision.items) - shown
    notice = (f"{omitted} more are not shown; `meshkit-chaos gate check` lists all of them",) if omitted > 0 else ()
    return (*notice, *(one_line(note) for note in decision.notes))


def _build_item_row(item: Item, *, page_path: str, with_page: AbstractSet[str]) -> DecisionItemRow:
    """Build the table row for one check in the release gate's decision, such as one scenario under one requirement.

    The row links to its scenario if that is in ``with_page``, the scenarios that have a dashboard page.
    """
    row = Row(scenario=item.scenario, item=item)
    return DecisionItemRow(
        about=item_name(item),
        href=urls.relative(urls.scenario_page(item.scenario), page_path=page_path) if item.scenario in with_page else "",
        tone=row.tone,
        code=row.word,
        sentence=one_line(item.sentence),
        shadow=item.mode == "shadow",
        good=item.code in PASSING_CODES,
        story=tuple((label, value) for label, value in item_details(item) if label not in ("compared", "to open")),
        steps=tuple(split_remedy(item)),
        comparisons=tuple(map(_build_comparison_row, item.comparisons)),
    )


def _build_comparison_row(comparison: Comparison) -> ComparisonRow:
    """Build the table row for a statistical comparison with an earlier release."""
    enough_power = comparison.power >= MIN_POWER
    return ComparisonRow(
        objective=one_line(comparison.objective),
        kind=comparison.kind,
        release=one_line(comparison.release),
        result="worse"
        if comparison.worse
        else "inconclusive"
        if comparison.underpowered
        else "not worse"
        if enough_power
        else "no regression detected",
        tone="fail" if comparison.worse else "pass" if enough_power and not comparison.underpowered else "inconclusive",
        sentence=one_line(comparison.sentence),
        p=f"{comparison.p:.2g}",
        needs=f"{comparison.level:.2g}",
        power=format_share(comparison.power),
    )


def _describe_override_use(use: OverrideUse, *, read_from_ref: bool) -> str:
    """Describe whether the current decision used an override, and if not, why.

    ``read_from_ref`` is true if the overrides were read from a protected branch rather than a local file.
    """
    if use.refusal == "unprotected" and not read_from_ref:
        return (
            "not used: the dashboard read this override from a local file, and `meshkit-chaos gate check` uses only "
            "overrides on a protected branch"
        )
    return f"not used for the newest build: {one_line(use.sentence)}" if use.refusal else "used for the newest build"


def _build_override_row(override: Override, uses: Mapping[str, OverrideUse], *, now: int, read_from_ref: bool) -> OverrideRow:
    """Build the table row for an override, with its state at ``now`` and its use in the current decision."""
    use = uses.get(override.id)
    return OverrideRow(
        id=one_line(override.id),
        build=format_build(override.subject),
        scenario=one_line(override.scenario),
        objective=one_line(override.objective),
        accepts=str(override.accept),
        reason=one_line(override.reason),
        ticket=one_line(override.ticket),
        who=one_line(f"{override.author}, approved by {override.approver}"),
        created=format_minute(override.created),
        expires=format_minute(override.expires),
        state="expired" if override.expires <= now else "active" if override.created <= now else "not active yet",
        use=_describe_override_use(use, read_from_ref=read_from_ref) if use is not None else "",
        anchor=urls.override_anchor(override.digest),
    )


def _build_unlisted_override_row(override: Override, *, now: int) -> OverrideRow:
    """Build the table row for an override that exists only in the history, and not in the overrides file.

    Such an override was approved for a single run, or has been deleted from the file.
    """
    build = one_line(override.subject.get("commit") or override.subject.get("digest", ""))
    use = f"used for {build}; it is not in the overrides file, so it applied to that decision only"
    return structs.replace(_build_override_row(override, {}, now=now, read_from_ref=False), state="not in the file", use=use)


def render_gate_page(sources: DataSources, page_path: str, parameters: Mapping[str, str]) -> str:
    """Render the Gate page as HTML."""
    del parameters
    answer, stored = answer_default_branch(sources), sources.gate_files.decisions()
    view = build_gate_page(
        answer.decision if answer else None,
        sources.overrides(),
        sources.gate_log(),
        now=sources.clock.wall_ns(),
        page_path=page_path,
        known={result.scenario for result in sources.reader.known()},
        stored=stored,
    )
    return sources.page("gate.html.j2", page_path=page_path, title="Gate", gate=view)
