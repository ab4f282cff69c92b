"""Masks the credentials in metric labels before they are recorded, without changing the result of any query.

Each masked value gets a number of its own, so series stay distinct and joins still work. The mask also records which of the
queries' regular expressions the real value matches. A value that a query spells out is in the plan anyway, and is kept.
"""

from collections.abc import Iterable
from typing import Final

from msgspec import structs

from meshkit_chaos.base.redaction.credentials import MASK
from meshkit_chaos.base.redaction.redactor import Redactor
from meshkit_chaos.slo.promql.storage import Labels
from meshkit_chaos.slo.promql.syntax_tree import LABEL_MASK_START, Call, Query, Text, walk
from meshkit_chaos.slo.promql.target_labels import MEMBER, NUMERIC_LABELS
from meshkit_chaos.verdict.journal.samples import Round

_OWN_LABELS: Final = frozenset({"__name__", MEMBER, "probe", *NUMERIC_LABELS})
"""The labels that the evaluation itself reads."""


class LabelMasker:
    """The masks of one run's label values."""

    def __init__(self, redactor: Redactor, queries: Iterable[Query]) -> None:
        self._redactor, queries = redactor, tuple(queries)
        matchers = [matcher for query in queries for selector in query.selectors for matcher in selector.matchers]
        calls = (node for query in queries for node in walk(query.root) if isinstance(node, Call))
        # These are the labels and values from which label_replace and label_join build other labels.
        self._arguments = {argument.value for call in calls for argument in call.args if isinstance(argument, Text)}
        self._literals = {matcher.value for matcher in matchers if matcher.pattern is None} | self._arguments
        self._patterns = {matcher.tag: matcher.pattern for matcher in matchers if matcher.pattern is not None}
        self._numbers: dict[str, int] = {}
        self._masked: dict[tuple[str, str], str] = {}

    def labels(self, labels: Labels) -> Labels:
        for pair in labels:
            if pair not in self._masked:
                self._masked[pair] = self._mask(*pair)
        return tuple((pair[0], self._masked[pair]) for pair in labels)

    def round(self, round_: Round) -> Round:
        """Return a round with the labels that it holds masked, and the lines that its failures quote."""
        if round_.failed:
            round_ = structs.replace(round_, failed={name: self._mask_cause(text) for name, text in round_.failed.items()})
        if not round_.overlapping:
            return round_
        pods = (
            structs.replace(pod, samples=tuple((self.labels(labels), value) for labels, value in pod.samples))
            for pod in round_.overlapping
        )
        return structs.replace(round_, overlapping=tuple(pods))

    def _mask_cause(self, cause: str) -> str:
        kind, colon, detail = cause.partition(": ")  # the evaluation reads the first words
        return kind + colon + self._redactor.text(detail)

    def _mask(self, name: str, value: str) -> str:
        if name in _OWN_LABELS or value in self._literals:
            return value
        # A query that takes a label apart needs its text, so only the credentials inside that text are masked.
        is_taken_apart = not self._arguments.isdisjoint({name, f"exported_{name}"})
        masked = self._redactor.text(value) if is_taken_apart else self._redactor.label(name, value)
        if masked == value and LABEL_MASK_START not in value:
            return value
        number = self._numbers.setdefault(value, len(self._numbers) + 1)
        tags = "".join(tag for tag, pattern in self._patterns.items() if pattern.matches(value))
        numbered = f"{LABEL_MASK_START}{number}{tags}]"
        masked, count = MASK.subn(numbered, masked, count=1)
        return masked if count else numbered
