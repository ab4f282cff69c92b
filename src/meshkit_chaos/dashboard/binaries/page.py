"""The Binaries page: the digest, kind and size of each deployed binary, and how its size changed."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from markupsafe import Markup
from msgspec import Struct

from meshkit_chaos.dashboard.binaries.size_chart import (
    SIZE_JUMP,
    draw_size_chart,
    format_byte_size,
    format_percent_change,
    relative_size_change,
)
from meshkit_chaos.dashboard.data_sources import RECENT_INVOCATIONS, DataSources
from meshkit_chaos.dashboard.shared import page_url_paths
from meshkit_chaos.history.data_model import DeployedExecutable
from meshkit_chaos.report.text_escaping import one_line
from meshkit_chaos.text_formatting import format_count
from meshkit_chaos.trends.display_formats import format_day, format_minute, short_build_name, short_subject_name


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
    href = {
        one.invocation: page_url_paths.relative(page_url_paths.invocation_page(one.invocation), page_path=page_path)
        for one in builds
    }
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
