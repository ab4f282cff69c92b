"""SVG status badges for a scenario, a module or a release.

The symbol, the text and the colour each convey the status on their own. Character widths are rounded up, so that the text fits
in any font.
"""

from __future__ import annotations

from typing import Final

from markupsafe import Markup, escape

from meshkit_chaos.dashboard.monitoring.latest_results import Latest, Shown
from meshkit_chaos.dashboard.readiness.release_status import STATUS_TONES, STATUS_WORDS
from meshkit_chaos.dashboard.readiness.view import Readiness, ReadinessCell
from meshkit_chaos.dashboard.shared.wording import day
from meshkit_chaos.gate.evidence import SLACK
from meshkit_chaos.judge.phrases import at_least, at_most, counted
from meshkit_chaos.judge.verdict import VerdictName
from meshkit_chaos.report.escape import clipped, one_line
from meshkit_chaos.report.wording import SYMBOL, WORD
from meshkit_chaos.scenario.names import same_name
from meshkit_chaos.slo import Duration

CONTENT_TYPE: Final = "image/svg+xml"
UNKNOWN: Final = "unknown"
_WAIVED: Final = "◇"
_COLOURS: Final[dict[VerdictName, str]] = {
    "pass": "#1a6b34",
    "fail": "#b3261e",
    "inconclusive": "#8a5300",
    "invalid": "#6b3fa0",
    "not-run": "#565c66",
}
"""The background colour for each verdict. Each has a contrast ratio of at least 5.5 with white."""
_LETTER: Final = 7.2
_LONGEST: Final = 60


def scenario_badge(one: Latest | None, *, name: str, now: int, fresh: Duration) -> str:
    """Render an SVG badge for the newest result of a scenario.

    A pass that is older than ``max_age`` or dated in the future is shown as stale, and is not green.
    """
    if one is None:
        return badge(name, UNKNOWN, "not-run")
    if one.verdict == "missing":
        return badge(one.scenario, "missing", "not-run")
    if one.verdict == "pass" and (one.at is None or not -SLACK.ns <= now - one.at <= fresh.ns):
        return badge(one.scenario, f"stale, passed {day(one.at or 0)}", "inconclusive")
    return badge(one.scenario, WORD[one.verdict].lower() + _time(one), one.verdict)


def _time(one: Latest) -> str:
    """Format the time of the objective that is slowest relative to its limit, such as " in ≤2 s". Empty if untimed."""
    if not one.took:
        return ""
    slowest = max(one.took, key=lambda took: (took.hi is None, (took.hi or took.lo) / (took.limit or 1)))
    return f" in >{at_least(slowest.lo)}" if slowest.hi is None else f" in ≤{at_most(slowest.hi)}"


def module_badge(readiness: Readiness, module: str) -> str:
    """Render an SVG badge for the status of a module in the newest release."""
    cell = next((row.cells[0] for row in readiness.rows if same_name(row.module, module) and row.cells), None)
    return badge(module, UNKNOWN, "not-run") if cell is None else badge(module, _status_words(cell), STATUS_TONES[cell.status])


def _status_words(cell: ReadinessCell) -> str:
    """Return the lower-case display name of a cell's status."""
    return STATUS_WORDS[cell.status].lower()


def release_badge(readiness: Readiness, release: str = "", *, closed: bool = False) -> str:
    """Render an SVG badge that shows whether a release, by default the newest, is ready.

    ``gate_closed`` is true if the gate blocks the newest release.
    """
    names = [name for name, _ in readiness.releases]
    wanted = release or (names[0] if names else "")
    if wanted not in names or not readiness.rows:
        return badge(wanted or "release", UNKNOWN, "not-run")
    summary = readiness.summaries[names.index(wanted)]
    if summary.bad:
        return badge(wanted, f"{counted(summary.bad, 'scenario')} not passing", "fail")
    if untested := len(readiness.untested) + len(readiness.watched):
        return badge(wanted, f"{counted(untested, 'module')} untested", "not-run")
    if closed and wanted == names[0]:
        return badge(wanted, "the gate is not open", "inconclusive")
    if summary.nights.unsteady:
        return badge(wanted, summary.words, "inconclusive")
    return (
        badge(wanted, summary.words, STATUS_TONES["waived"], sign=_WAIVED) if summary.waived else badge(wanted, "ready", "pass")
    )


def badge(label: str, said: str, tone: Shown, *, sign: str = "") -> str:
    """Render an SVG badge with a label on the left and a coloured message on the right.

    ``symbol`` replaces the default symbol for the ``tone``.
    """
    verdict: VerdictName = "not-run" if tone == "missing" else tone
    left, right = clipped(one_line(label), _LONGEST), clipped(f"{sign or SYMBOL[verdict]} {one_line(said)}", _LONGEST)
    first, second = _width(left), _width(right)
    whole = first + second
    return str(
        Markup(
            '<svg xmlns="http://www.w3.org/2000/svg" width="{whole}" height="20" viewBox="0 0 {whole} 20" role="img" '
            'aria-label="{label}"><title>{label}</title>'
            '<rect width="{first}" height="20" fill="#30343b"/><rect x="{first}" width="{second}" height="20" fill="{colour}"/>'
            '<g fill="#fff" font-family="Verdana,DejaVu Sans,Geneva,sans-serif" font-size="11" text-anchor="middle">'
            '<text x="{left_at}" y="14">{left}</text><text x="{right_at}" y="14">{right}</text></g></svg>\n'
        ).format(
            whole=whole,
            label=escape(f"{left}: {right}"),
            first=first,
            second=second,
            colour=_COLOURS[verdict],
            left=left,
            right=right,
            left_at=first / 2,
            right_at=first + second / 2,
        )
    )


def _width(text: str) -> int:
    """Estimate the width of a badge field in pixels, including padding. East Asian characters count double."""
    wide = sum(2 if ord(one) > 0x2E7F else 1 for one in text)
    return round(wide * _LETTER) + 12
