"""Attribution of a shared server's series to a member, to the system under test as a whole, or to other systems.

The member label decides if it is present. Any other series is foreign if it names another target, or has a different value for
a label that the members' scrapes have (such as ``job``), unless the environment file selects the series explicitly. A metric
that members export is read only from the members, as it is with direct scraping.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from msgspec import Struct

from meshkit_chaos.measure.targets import ABOUT_SCRAPES, UP
from meshkit_chaos.promql.label_view import MEMBER
from meshkit_chaos.promql.series import Labels, label


class OwnSeries(Struct, frozen=True):
    """A server's series with the member that it belongs to; ``member`` is empty if there is none.

    ``labels`` are the labels as they are recorded, and ``theirs`` are the labels on the server.
    """

    labels: Labels
    theirs: Labels
    name: str
    member: str


class Belonging:
    """A classifier that assigns a server's series to members and detects the series of other systems.

    ``foreign`` maps each metric that only other systems export to the labels of one of its series.
    """

    def __init__(self, member_label: str, members: Mapping[str, str], *, selected: bool) -> None:
        self._label, self._members, self._selected = member_label, members, selected
        self._known: dict[Labels, OwnSeries] = {}
        self._ours: set[str] = set()
        self._ups: dict[str, set[str]] = {}
        self.foreign: dict[str, Labels] = {}

    def learnt(self, labels: Labels) -> tuple[OwnSeries, bool]:
        """Return the series with the member that it belongs to, and whether it is seen for the first time."""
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
        """Remember which metrics the members export, and return the names that are new."""
        more = {known.name for known in fetched if known.member} - self._ours
        self._ours |= more
        for name in more:
            self.foreign.pop(name, None)
        return more

    def is_foreign(self, known: OwnSeries) -> bool:
        """Return whether a series belongs to another system and must be ignored."""
        if known.member or (known.name in ABOUT_SCRAPES and known.name not in self._ours):
            return False  # a shared target's health has no member name
        if known.name in self._ours:
            return True
        if self._selected or not (label(known.theirs, self._label) or self._contradicts(known.theirs)):
            return False
        self.foreign.setdefault(known.name, known.theirs)
        return True

    def _contradicts(self, labels: Labels) -> bool:
        """Return whether a label has a value that differs from its values on all the members' ``up`` series."""
        return any(value and name in self._ups and value not in self._ups[name] for name, value in labels if name != "__name__")


def _labelled(labels: Labels, member: str) -> Labels:
    """Add the ``member`` label. An existing label of that name is renamed to ``exported_member``."""
    if not member:
        return labels
    moved = dict(labels)
    free = MEMBER
    while free in moved:
        free = f"exported_{free}"
    if free != MEMBER:
        moved[free] = moved.pop(MEMBER)
    return tuple(sorted({**moved, MEMBER: member}.items()))
