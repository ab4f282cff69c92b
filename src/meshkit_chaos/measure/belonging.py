"""Whose a series of a shared server is: a member's, the mesh's as a whole, or another mesh's. Pure.

Takes label sets; tells whose each is. The label that tells members apart decides where it is there. Of the rest, what bears
another target's name, or another value of a label that all scrapes of our members have (``job``), belongs to others, unless the
document selects what is ours. What members export is read from them alone, as it is where we scrape them.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from msgspec import Struct

from meshkit_chaos.measure.targets import ABOUT_SCRAPES, UP
from meshkit_chaos.promql.label_view import MEMBER
from meshkit_chaos.promql.series import Labels, label


class OwnSeries(Struct, frozen=True):
    """A series of the source as we have it; ``theirs``: as the source has it. ``member`` is empty where it is of none."""

    labels: Labels
    theirs: Labels
    name: str
    member: str


class Belonging:
    """``foreign``: metrics of which only others have series, with the labels of one of those."""

    def __init__(self, member_label: str, members: Mapping[str, str], *, selected: bool) -> None:
        self._label, self._members, self._selected = member_label, members, selected
        self._known: dict[Labels, OwnSeries] = {}
        self._ours: set[str] = set()
        self._ups: dict[str, set[str]] = {}
        self.foreign: dict[str, Labels] = {}

    def learnt(self, labels: Labels) -> tuple[OwnSeries, bool]:
        """Whether it is new, too."""
        known = self._known.get(labels)
        if known is not None:
            return known, False
        member = self._members.get(label(labels, self._label), "")
        known = self._known[labels] = OwnSeries(_labelled(labels, member), labels, label(labels, "__name__"), member)
        if member and known.name == UP:
            for name, value in labels:
                self._ups.setdefault(name, set()).add(value)
        return known, True

    def learn_ours(self, fetched: Iterable[OwnSeries]) -> set[str]:
        """The metrics that members turn out to export."""
        more = {known.name for known in fetched if known.member} - self._ours
        self._ours |= more
        for name in more:
            self.foreign.pop(name, None)
        return more

    def is_foreign(self, known: OwnSeries) -> bool:
        if known.member or (known.name in ABOUT_SCRAPES and known.name not in self._ours):
            return False  # what is said of a target that several members are behind bears none of their names
        if known.name in self._ours:
            return True
        if self._selected or not (label(known.theirs, self._label) or self._contradicts(known.theirs)):
            return False
        self.foreign.setdefault(known.name, known.theirs)
        return True

    def _contradicts(self, labels: Labels) -> bool:
        return any(value and name in self._ups and value not in self._ups[name] for name, value in labels if name != "__name__")


def _labelled(labels: Labels, member: str) -> Labels:
    """Add ``member``; a label that the source itself calls so moves out of the way."""
    if not member:
        return labels
    moved = dict(labels)
    free = MEMBER
    while free in moved:
        free = f"exported_{free}"
    if free != MEMBER:
        moved[free] = moved.pop(MEMBER)
    return tuple(sorted({**moved, MEMBER: member}.items()))
