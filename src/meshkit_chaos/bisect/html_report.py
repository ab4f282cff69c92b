"""Renders a bisect search as ``bisect.html``, a single file that loads nothing and runs no script.

Its chart has a row for each commit that was tried, oldest first, and a mark for each run on a shared time axis.
"""

from __future__ import annotations

import base64
import hashlib
from importlib.resources import files
from typing import Final

from jinja2 import Environment, PackageLoader, StrictUndefined
from markupsafe import Markup

from meshkit_chaos.bisect.commit_run_results import ObjectiveResult
from meshkit_chaos.bisect.result_json_types import BisectResult, TriedCommit
from meshkit_chaos.bisect.search_report import key_facts, summarize_runs
from meshkit_chaos.report import svg_elements
from meshkit_chaos.report.chart_axes import TimeAxis
from meshkit_chaos.report.text_escaping import escape_unprintable
from meshkit_chaos.text_formatting import format_count, format_duration, format_measured_time

_MIN_ROW_HEIGHT: Final = 48
_MAX_ROW_HEIGHT: Final = 200
_HEIGHT_PER_RUN: Final = 7
_STYLES: Final = ("report/templates/shared.css", "bisect/templates/bisect.css")


def render_bisect_page(result: BisectResult) -> str:
    """Render the result of a bisect search as a self-contained HTML page."""
    runs = [run for tried in result.tried for run in tried.runs]
    limit = max((run.limit or 0 for run in runs), default=0)
    longest = max([limit, *(run.hi or run.lo or 0 for run in runs)])
    axis = TimeAxis(start=0, end=longest * 11 // 10, zero=0)
    styles = "".join((files("meshkit_chaos") / name).read_text(encoding="utf-8") for name in _STYLES)
    templates = Environment(
        loader=PackageLoader("meshkit_chaos.bisect"), autoescape=True, undefined=StrictUndefined, trim_blocks=True
    )
    text = templates.get_template("bisect.html.j2").render(
        result=result,
        facts=key_facts(result),
        rows=[(tried, _draw_commit_row(tried, axis, limit) if longest else "") for tried in result.tried],
        scale=_draw_scale(axis, limit) if longest else "",
        counted=format_count,
        styles=Markup(styles),  # noqa: S704  # packaged files
        styles_digest=base64.b64encode(hashlib.sha256(styles.encode()).digest()).decode(),
    )
    return escape_unprintable(text) + "\n"


def _draw_scale(axis: TimeAxis, limit: int) -> Markup:
    ticks = [svg_elements.text(label, x=axis.at(time), y=32, class_="tick", anchor="middle") for time, label in axis.ticks(6)]
    limit_label = svg_elements.text(
        f"limit {format_duration(limit)}", x=axis.at(limit), y=13, class_="tick limit", anchor="middle"
    )
    return svg_elements.drawing(
        *ticks, limit_label, height=38, label=f"Recovery times; the limit is {format_duration(limit)}", class_="times"
    )


def _draw_commit_row(tried: TriedCommit, axis: TimeAxis, limit: int) -> Markup:
    """Draw the recovery times of one commit's runs as a row of the bisect report's SVG chart, with grid and limit."""
    height = min(max(_MIN_ROW_HEIGHT, _HEIGHT_PER_RUN * len(tried.runs)), _MAX_ROW_HEIGHT)
    grid = [svg_elements.vertical_line(axis.at(at), top=0, bottom=height, class_="grid") for at, _ in axis.ticks(6)]
    marks = [
        _draw_run_mark(run, run.lo, axis, y=height * (0.1 + 0.8 * (number + 0.5) / len(tried.runs)))
        for number, run in enumerate(tried.runs)
        if run.lo is not None
    ]
    at_limit = svg_elements.vertical_line(axis.at(limit), top=0, bottom=height, class_="limit")
    return svg_elements.drawing(*grid, at_limit, *marks, height=height, label=summarize_runs(tried.runs), class_="times")


def _draw_run_mark(run: ObjectiveResult, lo: int, axis: TimeAxis, *, y: float) -> Markup:
    """Draw the interval of one run's recovery time as a horizontal SVG line with a tooltip.

    A time without an upper bound extends to the right edge.
    """
    end, kind = (100.0, "endless") if run.hi is None else (axis.at(run.hi), "run")
    tip = svg_elements.element("title", f"{run.verdict}: {format_measured_time(lo, run.hi)}")
    return svg_elements.group(tip, svg_elements.horizontal_line(axis.at(lo), end, y=y, class_=f"{kind} {run.verdict}"))
