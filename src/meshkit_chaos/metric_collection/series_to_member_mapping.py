"""Attribution of a shared server's series to a member, to the system under test as a whole, or to other systems.

The member label decides if it is present. Any other series is foreign if it names another target, or has a different value for
a label that the members' scrapes have (such as ``job``), unless the environment file selects the series explicitly. A metric
that members export is read only from the members, as it is with direct scraping.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from msgspec import Struct

from meshkit_chaos.metric_collection.scrape_target_status import SCRAPE_HEALTH_METRICS, UP
from meshkit_chaos.promql.prometheus_target_label_view import MEMBER
from meshkit_chaos.promql.series_and_storage_types import Labels, label


class AttributedSeries(Struct, frozen=True):
    """A series from a metrics server, with the member that it belongs to; ``member`` is empty if there is none.

    ``labels`` are the labels as they are recorded, and ``server_labels`` are the original labels on the server.
    """

    labels: Labels
    server_labels: Labels
    name: str
    member: str


class SeriesOwnership:
    """A classifier that assigns a server's series to members and detects the series of other systems.

    ``foreign`` maps each metric that only other systems export to the labels of one of its series.
    """

    def __init__(self, member_label: str, members: Mapping[str, str], *, selected: bool) -> None:
        self._label, self._members, self._selected = member_label, members, selected
        self._known: dict[Labels, AttributedSeries] = {}
        self._member_metrics: set[str] = set()
        self._up_label_values: dict[str, set[str]] = {}
        self.foreign: dict[str, Labels] = {}

    def classify(self, labels: Labels) -> tuple[AttributedSeries, bool]:
        """Return the series with the member that it belongs to, and whether it is seen for the first time."""
        known = self._known.get(labels)
        if known is not None:
            return known, False
        member = self._members.get(label(labels, self._label), "")
        known = self._known[labels] = AttributedSeries(
            _add_member_label(labels, member), labels, label(labels, "__name__"), member
        )
        if member and known.name == UP:
            for name, value in labels:
                self._up_label_values.setdefault(name, set()).add(value)
        return known, True

    def add_member_metrics(self, fetched: Iterable[AttributedSeries]) -> set[str]:
        """Remember which metrics the members export, and return the names that are new."""
        new_names = {known.name for known in fetched if known.member} - self._member_metrics
        self._member_metrics |= new_names
        for name in new_names:
            self.foreign.pop(name, None)
        return new_names

    def is_foreign(self, series: AttributedSeries) -> bool:
        """Return whether a series belongs to another system and must be ignored."""
        if series.member or (series.name in SCRAPE_HEALTH_METRICS and series.name not in self._member_metrics):
            return False  # a shared target's health has no member name
        if series.name in self._member_metrics:
            return True
        if self._selected or not (
            label(series.server_labels, self._label) or self._conflicts_with_members(series.server_labels)
        ):
            return False
        self.foreign.setdefault(series.name, series.server_labels)
        return True

    def _conflicts_with_members(self, labels: Labels) -> bool:
        """Return whether a label has a value that differs from its values on all the members' ``up`` series."""
        return any(
            value and name in self._up_label_values and value not in self._up_label_values[name]
            for name, value in labels
            if name != "__name__"
        )


def _add_member_label(labels: Labels, member: str) -> Labels:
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
