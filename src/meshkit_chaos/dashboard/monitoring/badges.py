"""SVG status badges for a scenario, a module or a release.

The symbol, the text and the colour each convey the status on their own. Character widths are rounded up, so that the text fits
in any font.
"""

from typing import Final, Literal

from markupsafe import Markup, escape

from meshkit_chaos.base.escaping import one_line, truncate
from meshkit_chaos.base.formatting import format_lower_bound, format_upper_bound
from meshkit_chaos.dashboard.answers import Answer, Row
from meshkit_chaos.dashboard.latest import Latest
from meshkit_chaos.gate.policy.nightly import CLOCK_TOLERANCE
from meshkit_chaos.history.trends.formats import format_day
from meshkit_chaos.report.labels import VERDICT_LABELS, VERDICT_SYMBOLS
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.model import VerdictName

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


def render_row_badge(label: str, row: Row | None) -> str:
    """Render the gate's answer about a scenario, or about the worst scenario of a module."""
    return render_badge(label, row.word.lower(), row.tone) if row else render_badge(label, UNKNOWN, "not-run")


def render_release_badge(release: str, answer: Answer | None) -> str:
    """Render the gate's decision on the newest build of a release."""
    return render_badge(release, answer.summary, answer.tone) if answer else render_badge(release, UNKNOWN, "not-run")


def render_badge(label: str, message: str, tone: VerdictName | Literal["waived"]) -> str:
    """Render a badge with a label on the left and a coloured message on the right."""
    verdict: VerdictName = "invalid" if tone == "waived" else tone
    symbol = _WAIVED_SYMBOL if tone == "waived" else VERDICT_SYMBOLS[verdict]
    left, right = (
        truncate(one_line(label), _MAX_TEXT_LENGTH),
        truncate(f"{symbol} {one_line(message)}", _MAX_TEXT_LENGTH),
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
