"""SVG status badges for a scenario, a module or a release.

The symbol, the text and the colour each convey the status on their own. Character widths are rounded up, so that the text fits
in any font.
"""

from __future__ import annotations

from typing import Final

from markupsafe import Markup, escape

from meshkit_chaos.dashboard.monitoring.latest_result_per_scenario import Latest, VerdictOrMissing
from meshkit_chaos.dashboard.release_readiness.per_scenario_status import STATUS_LABELS, STATUS_TONES
from meshkit_chaos.dashboard.release_readiness.readiness_table import Readiness, ReadinessCell
from meshkit_chaos.gate.nightly_due_times import CLOCK_TOLERANCE
from meshkit_chaos.judge.verdict_and_finding_types import VerdictName
from meshkit_chaos.report.shared_labels_and_formats import VERDICT_LABELS, VERDICT_SYMBOLS
from meshkit_chaos.report.text_escaping import one_line, truncate
from meshkit_chaos.scenario.owner_and_tag_matching import same_name
from meshkit_chaos.slo import Duration
from meshkit_chaos.text_formatting import format_count, format_lower_bound, format_upper_bound
from meshkit_chaos.trends.display_formats import format_day

CONTENT_TYPE: Final = "image/svg+xml"
UNKNOWN: Final = "unknown"
_WAIVED_SYMBOL: Final = "◇"
_COLOURS: Final[dict[VerdictName, str]] = {
    "pass": "#1a6b34",
    "fail": "#b3261e",
    "inconclusive": "#8a5300",
    "invalid": "#6b3fa0",
    "not-run": "#565c66",
}
"""The background colour for each verdict. Each has a contrast ratio of at least 5.5 with white."""
_CHAR_WIDTH: Final = 7.2
_MAX_TEXT_LENGTH: Final = 60


def render_scenario_badge(result: Latest | None, *, name: str, now: int, max_age: Duration) -> str:
    """Render an SVG badge for the newest result of a scenario.

    A pass that is older than ``max_age`` or dated in the future is shown as stale, and is not green.
    """
    if result is None:
        return render_badge(name, UNKNOWN, "not-run")
    if result.verdict == "missing":
        return render_badge(result.scenario, "missing", "not-run")
    if result.verdict == "pass" and (result.at is None or not -CLOCK_TOLERANCE.ns <= now - result.at <= max_age.ns):
        return render_badge(result.scenario, f"stale, passed {format_day(result.at or 0)}", "inconclusive")
    if result.verdict == "pass" and result.failed_on_commit:
        return render_badge(result.scenario, "passed, but also failed on this build", "inconclusive")
    return render_badge(result.scenario, VERDICT_LABELS[result.verdict].lower() + _time_suffix(result), result.verdict)


def _time_suffix(result: Latest) -> str:
    """Format the time of the objective that is slowest relative to its limit, such as " in ≤2 s". Empty if untimed."""
    if not result.took:
        return ""
    slowest = max(result.took, key=lambda took: (took.hi is None, (took.hi or took.lo) / (took.limit or 1)))
    return f" in >{format_lower_bound(slowest.lo)}" if slowest.hi is None else f" in ≤{format_upper_bound(slowest.hi)}"


def render_module_badge(readiness: Readiness, module: str) -> str:
    """Render an SVG badge for the status of a module in the newest release."""
    cell = next((row.cells[0] for row in readiness.rows if same_name(row.module, module) and row.cells), None)
    return (
        render_badge(module, UNKNOWN, "not-run")
        if cell is None
        else render_badge(module, _status_label(cell), STATUS_TONES[cell.status])
    )


def _status_label(cell: ReadinessCell) -> str:
    """Return the lower-case display name of a module's readiness status in a release, such as "passes" or "stale"."""
    return STATUS_LABELS[cell.status].lower()


def render_release_badge(readiness: Readiness, release: str = "", *, gate_closed: bool = False) -> str:
    """Render an SVG badge that shows whether a release, by default the newest, is ready.

    ``gate_closed`` is true if the gate blocks the newest release.
    """
    names = [name for name, _ in readiness.releases]
    wanted = release or (names[0] if names else "")
    if wanted not in names or not readiness.rows:
        return render_badge(wanted or "release", UNKNOWN, "not-run")
    summary = readiness.summaries[names.index(wanted)]
    if summary.bad:
        return render_badge(wanted, f"{format_count(summary.bad, 'scenario')} not passing", "fail")
    if untested := len(readiness.untested) + len(readiness.watched):
        return render_badge(wanted, f"{format_count(untested, 'module')} untested", "not-run")
    if gate_closed and wanted == names[0]:
        return render_badge(wanted, "the gate is not open", "inconclusive")
    if summary.nights.unsteady:
        return render_badge(wanted, summary.words, "inconclusive")
    return (
        render_badge(wanted, summary.words, STATUS_TONES["waived"], symbol=_WAIVED_SYMBOL)
        if summary.waived
        else render_badge(wanted, "ready", "pass")
    )


def render_badge(label: str, message: str, tone: VerdictOrMissing, *, symbol: str = "") -> str:
    """Render an SVG badge with a label on the left and a coloured message on the right.

    ``symbol`` replaces the default symbol for the ``tone``.
    """
    verdict: VerdictName = "not-run" if tone == "missing" else tone
    left, right = (
        truncate(one_line(label), _MAX_TEXT_LENGTH),
        truncate(f"{symbol or VERDICT_SYMBOLS[verdict]} {one_line(message)}", _MAX_TEXT_LENGTH),
    )
    left_width, right_width = _estimate_width(left), _estimate_width(right)
    total_width = left_width + right_width
    return str(
        Markup(
            '<svg xmlns="http://www.w3.org/2000/svg" width="{whole}" height="20" viewBox="0 0 {whole} 20" role="img" '
            'aria-label="{label}"><title>{label}</title>'
            '<rect width="{first}" height="20" fill="#30343b"/><rect x="{first}" width="{second}" height="20" fill="{colour}"/>'
            '<g fill="#fff" font-family="Verdana,DejaVu Sans,Geneva,sans-serif" font-size="11" text-anchor="middle">'
            '<text x="{left_at}" y="14">{left}</text><text x="{right_at}" y="14">{right}</text></g></svg>\n'
        ).format(
            whole=total_width,
            label=escape(f"{left}: {right}"),
            first=left_width,
            second=right_width,
            colour=_COLOURS[verdict],
            left=left,
            right=right,
            left_at=left_width / 2,
            right_at=left_width + right_width / 2,
        )
    )


def _estimate_width(text: str) -> int:
    """Estimate the width of a badge field in pixels, including padding. East Asian characters count double."""
    columns = sum(2 if ord(one) > 0x2E7F else 1 for one in text)
    return round(columns * _CHAR_WIDTH) + 12
