"""The Binaries page: the executables that were deployed, with a chart of their sizes.

Builds are evenly spaced, with the newest on the right. The axis does not start at zero, so that changes of a few percent are
visible.
"""

from collections.abc import Mapping, Sequence
from typing import Final

from markupsafe import Markup
from msgspec import Struct

from meshkit_chaos.base.escaping import one_line
from meshkit_chaos.base.formatting import format_count
from meshkit_chaos.dashboard import urls
from meshkit_chaos.dashboard.sources import RECENT_INVOCATIONS, DataSources
from meshkit_chaos.history.model import DeployedExecutable
from meshkit_chaos.history.trends.formats import format_day, format_minute, short_build_name, short_subject_name
from meshkit_chaos.report.charts import svg
from meshkit_chaos.report.charts.axes import ValueAxis, fit_value_axis
from meshkit_chaos.verdict.model import VerdictName

HEIGHT: Final = 130.0
SIZE_JUMP: Final = 0.02
"""The relative size change at or above which a build is highlighted."""
_TOP, _BOTTOM = 24.0, 104.0
_MAX_LABELS: Final = 8


def relative_size_change(build: DeployedExecutable, previous: DeployedExecutable | None) -> float:
    """Return the size change as a fraction of the previous build's size, or 0 if there is no previous build."""
    return 0.0 if previous is None or not previous.size else (build.size - previous.size) / previous.size


def format_percent_change(fraction: float) -> str:
    """Format a fraction as a signed percentage, such as ``+1.5 %``."""
    return f"{100 * fraction:+.1f} %"


def format_byte_size(size: int) -> str:
    """Format a number of bytes in decimal units, such as ``4.20 MB``. A megabyte is a million bytes."""
    for unit, factor in (("GB", 10**9), ("MB", 10**6), ("kB", 10**3)):
        if size >= factor:
            return f"{size / factor:.2f} {unit}"
    return format_count(size, "byte")


def draw_size_chart(builds: Sequence[DeployedExecutable], *, name: str, href: dict[str, str]) -> Markup:
    """Draw the size of one binary across its builds as an SVG step chart.

    ``builds`` is sorted oldest first and must not be empty. ``href`` maps invocation ids to links.
    """
    axis = fit_value_axis(tuple(float(one.size) for one in builds), top=_TOP, bottom=_BOTTOM)
    width = 100 / len(builds)
    pairs = list(zip(builds, (None, *builds), strict=False))
    jumps = sorted(
        (one for one in pairs if abs(relative_size_change(*one)) >= SIZE_JUMP), key=lambda one: -abs(relative_size_change(*one))
    )[:_MAX_LABELS]
    labelled = {one.invocation for one, _ in jumps}
    grid = [
        part
        for value in (min(one.size for one in builds), max(one.size for one in builds))
        for part in (
            svg.horizontal_line(0, 100, y=axis.at(value), class_="grid"),
            svg.text(format_byte_size(value), x=0, y=axis.at(value) - 4, class_="tick"),
        )
    ]
    steps = [
        _draw_step(
            one,
            older,
            axis,
            x=index * width,
            width=width,
            href=href.get(one.invocation, ""),
            with_label=one.invocation in labelled,
        )
        for index, (one, older) in enumerate(pairs)
    ]
    return svg.drawing(
        *grid,
        *steps,
        *_draw_date_labels(builds),
        height=HEIGHT,
        label=_describe_chart(builds, name),
        class_="plot",
        role="group",
    )


def _draw_step(
    build: DeployedExecutable,
    previous: DeployedExecutable | None,
    axis: ValueAxis,
    *,
    x: float,
    width: float,
    href: str,
    with_label: bool,
) -> Markup:
    """Draw one build's step in the size chart, with a tooltip, a link and an optional label."""
    y, share = axis.at(build.size), relative_size_change(build, previous)
    tone: VerdictName = "inconclusive" if abs(share) >= SIZE_JUMP else "not-run"
    tooltip = f"{format_day(build.at)}, {short_build_name(build.subject)}: {format_byte_size(build.size)}"
    parts = [
        svg.element("title", tooltip + (f", {format_percent_change(share)}" if share else "")),
        _draw_level(x, width, y, tone),
    ]
    if previous is not None and previous.digest != build.digest:
        between = sorted((axis.at(previous.size), y))
        parts.append(svg.vertical_line(x, top=between[0] - 3, bottom=between[1] + 3, class_=f"mark stem {tone}"))
    if with_label:
        anchor = "end" if x > 80 else "start"
        label = f"{format_percent_change(share)} {short_build_name(build.subject)}"
        parts.append(svg.text(label, x=x + width / 2, y=max(y - 8, 12), anchor=anchor, class_=f"mark-label {tone}"))
    group = svg.group(*parts)
    return svg.element("a", group, href=href) if href else group


def _draw_level(x: float, width: float, y: float, tone: VerdictName) -> Markup:
    """Draw the horizontal bar that marks one build's binary size in the SVG size chart, in the colour of ``tone``."""
    return svg.rect(x, width, y=y - 2, height=4, class_=f"mark {tone} block")


def _draw_date_labels(builds: Sequence[DeployedExecutable]) -> list[Markup]:
    """Draw the dates of the first and the last build below the chart."""
    last = [svg.text(format_day(builds[-1].at), x=100, y=HEIGHT - 8, anchor="end", class_="tick")] if len(builds) > 1 else []
    return [svg.text(format_day(builds[0].at), x=0, y=HEIGHT - 8, class_="tick"), *last]


def _describe_chart(builds: Sequence[DeployedExecutable], name: str) -> str:
    """Return the chart's text alternative: the binary's oldest and newest size, with dates."""
    newest, oldest = builds[-1], builds[0]
    return (
        f"{name}: {format_byte_size(oldest.size)} on {format_day(oldest.at)}, {format_byte_size(newest.size)} on "
        f"{format_day(newest.at)}"
    )


class BuildRow(Struct, frozen=True, kw_only=True):
    """A table row for one build of a binary.

    ``change`` is the formatted size change since the previous build, and ``jump`` is true if that change is large.
    """

    when: str
    href: str
    subject: str
    digest: str
    kind: str
    size: str
    change: str
    jump: bool = False

    @property
    def search(self) -> str:
        """The text that the page's filter box matches against."""
        jump = "jump" if self.jump else ""
        return " ".join((self.when, self.subject, self.digest, self.kind, self.change, jump)).lower()


class BinarySection(Struct, frozen=True, kw_only=True):
    """The dashboard section for one deployed binary: a summary, a size chart and a table of builds.

    ``number`` makes the HTML ids on the page unique.
    """

    number: int
    name: str
    sentence: str
    drawing: Markup
    rows: tuple[BuildRow, ...]


def build_binary_sections(builds: Sequence[DeployedExecutable], *, page_path: str) -> tuple[BinarySection, ...]:
    """Build one page section for each binary name. ``builds`` must be sorted newest first.

    Of consecutive invocations that deployed the same bytes, only the first gets a table row.
    """
    names = dict.fromkeys(one.name for one in builds)
    return tuple(
        _build_section(number, name, [one for one in builds if one.name == name], page_path=page_path)
        for number, name in enumerate(names, 1)
    )


def _build_section(number: int, name: str, builds: Sequence[DeployedExecutable], *, page_path: str) -> BinarySection:
    """Build the summary, size chart and table rows for one binary."""
    changed = [
        one for one, older in zip(builds, (*builds[1:], None), strict=True) if older is None or older.digest != one.digest
    ]
    href = {one.invocation: urls.relative(urls.invocation_page(one.invocation), page_path=page_path) for one in builds}
    display_name = one_line(name) or "(unnamed)"
    return BinarySection(
        number=number,
        name=display_name,
        sentence=_summarize_sizes(changed),
        drawing=draw_size_chart(builds[::-1], name=display_name, href=href),
        rows=tuple(
            _build_row(one, older, href[one.invocation]) for one, older in zip(changed, (*changed[1:], None), strict=True)
        ),
    )


def _summarize_sizes(builds: Sequence[DeployedExecutable]) -> str:
    """Describe a binary's current size, its number of digests and its largest size change."""
    summary = f"{format_byte_size(builds[0].size)} now, {format_count(len(builds), 'digest')} since {format_day(builds[-1].at)}"
    share, build = max(
        ((relative_size_change(build, older), build) for build, older in zip(builds, (*builds[1:], None), strict=True)),
        key=lambda pair: abs(pair[0]),
    )
    if abs(share) < SIZE_JUMP:
        return f"{summary}; no build changed its size by {100 * SIZE_JUMP:.0f} % or more"
    return (
        f"{summary}; the largest jump is {format_percent_change(share)}, in {one_line(short_build_name(build.subject))} on "
        f"{format_day(build.at)}"
    )


def _build_row(build: DeployedExecutable, previous: DeployedExecutable | None, href: str) -> BuildRow:
    """Build the table row for one build, including its size change since the previous build."""
    share = relative_size_change(build, previous)
    return BuildRow(
        when=format_minute(build.at),
        href=href,
        subject=" ".join(dict.fromkeys((short_subject_name(build.subject), short_build_name(build.subject)))),
        digest=build.digest[:16],
        kind=build.kind,
        size=f"{build.size:,} bytes".replace(",", "\N{NARROW NO-BREAK SPACE}"),
        change="" if previous is None or not previous.size else format_percent_change(share),
        jump=abs(share) >= SIZE_JUMP,
    )


def render_binaries_page(sources: DataSources, page_path: str, parameters: Mapping[str, str]) -> str:
    """Render the Binaries page as HTML, from the recent invocations."""
    del parameters
    builds = sources.reader.executables([one.invocation for one in sources.reader.newest(RECENT_INVOCATIONS)])
    return sources.page(
        "binaries.html.j2", page_path=page_path, title="Binaries", binaries=build_binary_sections(builds, page_path=page_path)
    )
