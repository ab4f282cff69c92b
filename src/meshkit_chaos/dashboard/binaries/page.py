"""The Binaries page: the digest, kind and size of each deployed binary, and how its size changed."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from markupsafe import Markup
from msgspec import Struct

from meshkit_chaos.dashboard.binaries.size_drawing import JUMP, percent_words, readable_size, size_change, size_drawing
from meshkit_chaos.dashboard.shared import paths
from meshkit_chaos.dashboard.shared.wording import day, minute, short_build, short_subject
from meshkit_chaos.dashboard.sources import RECENT_INVOCATIONS, Sources
from meshkit_chaos.history.model import Built
from meshkit_chaos.judge.phrases import counted
from meshkit_chaos.report.escape import one_line


class BuiltRow(Struct, frozen=True, kw_only=True):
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


class BinaryBlock(Struct, frozen=True, kw_only=True):
    """The page section for one binary: a summary, a size chart and a table of builds.

    ``number`` makes the HTML ids on the page unique.
    """

    number: int
    name: str
    sentence: str
    drawing: Markup
    rows: tuple[BuiltRow, ...]


def binaries(built: Sequence[Built], *, here: str) -> tuple[BinaryBlock, ...]:
    """Build one page section for each binary name. ``builds`` must be sorted newest first.

    Of consecutive invocations that deployed the same bytes, only the first gets a table row.
    """
    names = dict.fromkeys(one.name for one in built)
    return tuple(
        _block(number, name, [one for one in built if one.name == name], here=here) for number, name in enumerate(names, 1)
    )


def _block(number: int, name: str, built: Sequence[Built], *, here: str) -> BinaryBlock:
    """Build the summary, size chart and table rows for one binary."""
    changed = [one for one, older in zip(built, (*built[1:], None), strict=True) if older is None or older.digest != one.digest]
    href = {one.invocation: paths.relative(paths.invocation(one.invocation), here=here) for one in built}
    shown = one_line(name) or "(unnamed)"
    return BinaryBlock(
        number=number,
        name=shown,
        sentence=_sentence(changed),
        drawing=size_drawing(built[::-1], name=shown, href=href),
        rows=tuple(_row(one, older, href[one.invocation]) for one, older in zip(changed, (*changed[1:], None), strict=True)),
    )


def _sentence(changed: Sequence[Built]) -> str:
    """Describe a binary's current size, its number of digests and its largest size change."""
    summary = f"{readable_size(changed[0].size)} now, {counted(len(changed), 'digest')} since {day(changed[-1].at)}"
    share, one = max(
        ((size_change(one, older), one) for one, older in zip(changed, (*changed[1:], None), strict=True)),
        key=lambda pair: abs(pair[0]),
    )
    if abs(share) < JUMP:
        return f"{summary}; no build changed its size by {100 * JUMP:.0f} % or more"
    return f"{summary}; the largest jump is {percent_words(share)}, in {one_line(short_build(one.subject))} on {day(one.at)}"


def _row(one: Built, older: Built | None, href: str) -> BuiltRow:
    """Build the table row for one build, including its size change since the previous build."""
    share = size_change(one, older)
    return BuiltRow(
        when=minute(one.at),
        href=href,
        subject=" ".join(dict.fromkeys((short_subject(one.subject), short_build(one.subject)))),
        digest=one.digest[:16],
        kind=one.kind,
        size=f"{one.size:,} bytes".replace(",", "\N{NARROW NO-BREAK SPACE}"),
        change="" if older is None or not older.size else percent_words(share),
        jump=abs(share) >= JUMP,
    )


def binaries_text(sources: Sources, here: str, parameters: Mapping[str, str]) -> str:
    """Render the Binaries page as HTML, from the recent invocations."""
    del parameters
    built = sources.reader.built([one.invocation for one in sources.reader.newest(RECENT_INVOCATIONS)])
    return sources.page("binaries.html.j2", here=here, title="Binaries", binaries=binaries(built, here=here))
