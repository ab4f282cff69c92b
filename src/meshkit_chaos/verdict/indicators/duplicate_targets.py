"""Detection of several scrape targets with one member's name, such as pods in both staging and production.

The record does not show which of them is the member, so a query that can read both is unknown until a matcher selects one. A
target that replaces another (a pod with a new address) is not a duplicate, nor is another exporter on the same host.
"""

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from itertools import combinations
from typing import Final

from meshkit_chaos.slo.promql import Evaluator, Labels, Selector, SeriesLike, Storage, label

_PORT_LABELS: Final = frozenset({"instance", "container", "endpoint"})
"""The labels in which two ports of one pod differ."""
_Target = dict[str, str]


class DuplicateTargets:
    """Detects several Prometheus scrape targets that have the same member name and that one query would mix up.

    It remembers them, because a fault may stop one.
    """

    def __init__(self, evaluator: Evaluator) -> None:
        self._evaluator = evaluator
        self._targets = 0
        self._candidates: list[tuple[int, int]] = []
        self._concurrent: list[tuple[_Target, _Target]] = []
        self._checked = (0, 0)
        self._reason = ""

    def reason(self, storage: Storage, at_ns: int) -> str:
        """Describe which scrape targets with the same member name the query mixes up, and how to select one.

        Return an empty string if there are none.
        """
        if self._reason:
            return self._reason
        self._find_concurrent(storage.named("up"), at_ns)
        if not self._concurrent:
            return ""
        selected = {
            selector: [one.labels for _, one in selection.matching_series(storage) if one.times and one.times[0] <= at_ns]
            for selector, selection in self._evaluator.selections.items()
        }
        state = (len(self._concurrent), sum(map(len, selected.values())))
        if state != self._checked:
            self._checked, self._reason = state, next(self._find_conflicts(selected), "")
        return self._reason

    def _find_concurrent(self, ups: Sequence[SeriesLike], at_ns: int) -> None:
        """Record the pairs of targets with one member's name that are being scraped concurrently."""
        if len(ups) != self._targets:
            by_member: dict[str, list[int]] = {}
            for position, up in enumerate(ups):
                by_member.setdefault(label(up.labels, "member"), []).append(position)
            pairs = (pair for places in by_member.values() for pair in combinations(places, 2))
            self._candidates += [pair for pair in pairs if pair[1] >= self._targets]
            self._targets = len(ups)
        for index, other_index in [pair for pair in self._candidates if _are_concurrent(ups[pair[0]], ups[pair[1]], at_ns)]:
            self._candidates.remove((index, other_index))
            first, second = sorted((ups[index].labels, ups[other_index].labels))
            self._concurrent.append((_target_labels(first), _target_labels(second)))

    def _find_conflicts(self, selected: dict[Selector, list[Labels]]) -> Iterator[str]:
        """Yield a message for each pair of scrape targets with the same member name that one PromQL selector can both read."""
        for first, second in self._concurrent:
            for selector, series in selected.items():
                members = _members_supplied_by(series, first) & _members_supplied_by(series, second)
                if (
                    not members
                    and _are_same_kind(first, second)
                    and self._selector_allows(selector, first)
                    and self._selector_allows(selector, second)
                ):
                    # Only one of them has the metric so far, and that may be the wrong one.
                    members = _members_supplied_by(series, {"member": first["member"]})
                if members:
                    yield _describe_duplicates(min(members), first, second)

    def _selector_allows(self, selector: Selector, target: _Target) -> bool:
        """Return whether a target passes the selector's matchers on the labels that the target has."""
        labels = tuple(sorted(target.items()))
        return all(self._evaluator.view.accepts(matcher, labels) for matcher in selector.matchers if matcher.name in target)


def _target_labels(up: Labels) -> _Target:
    return {name: value for name, value in up if name != "__name__"}


def _are_concurrent(first: SeriesLike, second: SeriesLike, at_ns: int) -> bool:
    """Return whether the last two scrapes in each ``up`` series succeeded, and the two pairs overlap in time."""
    spans = []
    for up in (first, second):
        end = bisect_right(up.times, at_ns)
        if end < 2 or up.values[end - 2] != 1.0 or up.values[end - 1] != 1.0:
            return False
        spans.append((up.times[end - 2], up.times[end - 1]))
    return spans[0][0] <= spans[1][1] and spans[1][0] <= spans[0][1]


def _members_supplied_by(series: Sequence[Labels], target: _Target) -> set[str]:
    """Return the members for which a target supplies any of the series."""
    return {label(labels, "member") for labels in series if target.items() <= set(labels)} - {""}


def _differing_labels(first: _Target, second: _Target) -> list[str]:
    """Return the labels that distinguish two targets, the most useful for a matcher first."""
    names = (name for name in {*first, *second} if first.get(name) != second.get(name))
    return sorted(names, key=lambda name: (name in _PORT_LABELS, name not in {"namespace", "cluster", "job"}, name))


def _are_same_kind(first: _Target, second: _Target) -> bool:
    """Return whether two targets are the same kind of target, rather than two exporters of one member."""
    if "member" not in first or first.get("job") != second.get("job"):
        return False
    hosts = {target.get("instance", "").rsplit(":", 1)[0] for target in (first, second)}
    return len(hosts) > 1 or not _PORT_LABELS.issuperset(_differing_labels(first, second))


def _describe_duplicates(member: str, target_a: _Target, target_b: _Target) -> str:
    """Return a message that shows two targets with one member's name, and how to select one."""
    differing = _differing_labels(target_a, target_b)
    first, second = (", ".join(f'{name}="{target.get(name, "")}"' for name in differing) for target in (target_a, target_b))
    return (
        f"several scrape targets are named {member}: {{{first}}} and {{{second}}}; choose one in the environment file, next "
        f"to `url`: select: '{differing[0]}=\"…\"'"
    )
