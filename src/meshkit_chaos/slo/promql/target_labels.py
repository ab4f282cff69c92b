"""Translation of recorded labels to those that a query would see in Prometheus.

Every recorded series has a ``member`` label, which Prometheus does not add, and a target's own ``member`` label is recorded as
``exported_member``. Direct scrapes record no ``job``, and record the member's name as ``instance``. The translation happens
when a query is evaluated, so it also applies to existing records.
"""

import math
from contextlib import suppress
from typing import Final

from msgspec import Struct

from meshkit_chaos.slo.probe import PROBE_SERIES
from meshkit_chaos.slo.promql.label_regex import Pattern
from meshkit_chaos.slo.promql.storage import Labels, label
from meshkit_chaos.slo.promql.syntax_tree import Call, Matcher, Query, Selector, Text, referenced_names, walk

MEMBER: Final = "member"
EXPORTED_MEMBER: Final = "exported_member"
RECORDED_LABELS: Final = frozenset({MEMBER, EXPORTED_MEMBER})
"""The labels whose values in the record differ from those in a Prometheus."""


NUMERIC_LABELS: Final = frozenset({"le", "quantile"})
"""Prometheus 3 stores ``le="1"`` as ``le="1.0"``, so a query may have either."""


def spell_number(value: str, *, also: str) -> set[str]:
    """Return the usual spellings of a numeric label value, and ``also`` if that is the same number."""
    spellings = {value}
    with suppress(ValueError):
        number = float(value)
        spellings |= {repr(number), repr(number).removesuffix(".0")} if math.isfinite(number) else set()
        spellings |= {also} if float(also) == number else set()
    return spellings


class ScrapeConfig(Struct, frozen=True, kw_only=True):
    """The target labels with which the members were scraped.

    ``member_label`` identifies a member in the source. ``jobs`` and ``addresses`` (host and port) are keyed by member name.
    They are empty behind a Prometheus, which has added its own ``job`` and ``instance``.
    """

    member_label: str = "instance"
    jobs: dict[str, str] = {}
    addresses: dict[str, str] = {}


class LabelView:
    """A translation from stored labels to those that a query sees. This base class leaves them unchanged.

    ``adds_job`` is true if the value of ``job`` comes from the environment file.
    """

    adds_job = False

    def shown(self, stored: Labels) -> Labels:
        """Return the labels that a PromQL query sees for a series' ``stored`` labels: those whose value is not empty."""
        return tuple(pair for pair in stored if pair[1])

    def matchable_values(self, stored: Labels, name: str) -> tuple[str, ...]:
        """Return every value by which a PromQL matcher on the label ``name`` can select the series with these labels."""
        return (label(stored, name),)

    def accepts(self, matcher: Matcher, stored: Labels) -> bool:
        """Return whether the series with the ``stored`` labels passes a PromQL label matcher.

        A label may have several equivalent values. A positive matcher needs one of them to pass, and a negative matcher all.
        """
        values = self.matchable_values(stored, matcher.name)
        if matcher.name in NUMERIC_LABELS:
            values = tuple(spelling for value in values for spelling in spell_number(value, also=matcher.value))
        verdicts = map(matcher.matches, values)
        return any(verdicts) if matcher.op in {"=", "=~"} else all(verdicts)

    def selects(self, selector: Selector, stored: Labels) -> bool:
        """Return whether a selector matches the series with these stored labels."""
        named = selector.metric in {"", label(stored, "__name__")}
        return named and all(self.accepts(matcher, stored) for matcher in selector.matchers)


AS_STORED: Final = LabelView()


class PrometheusView(LabelView):
    """A translation of recorded series labels to those that one PromQL query would see in a real Prometheus.

    The ``member`` label that this tool adds is shown only if the query uses it.
    """

    def __init__(self, query: Query, config: ScrapeConfig) -> None:
        """Find the labels that a query uses, which decides how recorded labels are translated for it."""
        self._config = config
        self.adds_job = bool(config.jobs)
        nodes = tuple(walk(query.root))
        self._named = referenced_names(query) | {node.value for node in nodes if isinstance(node, Text)}
        # Probe series have no other label to join on, and `exported_member` only makes sense next to our `member`.
        self._keeps_member = EXPORTED_MEMBER in self._named or any(
            selector.metric in PROBE_SERIES for selector in query.selectors
        )
        replacing = (node.args[3:] for node in nodes if isinstance(node, Call) and node.function == "label_replace")
        self._instance_patterns = [
            Pattern.compile(pattern.value)
            for source, pattern in replacing
            if source == Text("instance") and isinstance(pattern, Text)
        ]

    def shown(self, stored: Labels) -> Labels:
        """Translate a series' ``stored`` labels to those that the query would see in a real Prometheus."""
        labels = dict(super().shown(stored))
        member = labels.get(MEMBER, "")
        if member in self._config.jobs and "instance" in labels:
            self._add_target_labels(labels, member)
        if member and not self._keeps_member:
            if EXPORTED_MEMBER in labels:
                labels[MEMBER] = labels.pop(EXPORTED_MEMBER)
            elif MEMBER not in self._named and self._config.member_label in labels:
                del labels[MEMBER]  # or `sum without (instance)` would not aggregate across members
        return tuple(sorted(labels.items()))

    def _add_target_labels(self, labels: dict[str, str], member: str) -> None:
        """Add ``job`` and ``instance`` to ``labels`` as Prometheus would, if the query depends on them.

        A target's own ``job`` stays, as with ``honor_labels``, unless the query expects it as ``exported_job``.
        """
        if "job" in labels and "exported_job" in self._named:
            labels["exported_job"] = labels.pop("job")
        if not self._named.isdisjoint(("job", "exported_job")):
            labels.setdefault("job", self._config.jobs[member])
        address = self._config.addresses.get(member)
        if address and any(pattern.matches(address) and not pattern.matches(member) for pattern in self._instance_patterns):
            labels["instance"] = address

    def matchable_values(self, stored: Labels, name: str) -> tuple[str, ...]:
        """Return every value by which a PromQL matcher on the label ``name`` can select a series, including aliases.

        For example, ``instance`` matches both a member's name and its address.
        """
        shown, member = label(self.shown(stored), name), label(stored, MEMBER)
        aliases: tuple[str, ...] = ()
        if name == MEMBER == self._config.member_label:
            aliases = (member,)
        elif shown and name == "job":
            aliases = (self._config.jobs.get(member, ""),)
        elif shown and name == "instance" and member in self._config.addresses:
            aliases = (member, self._config.addresses[member])
        return tuple(dict.fromkeys((shown, *filter(None, aliases))))
