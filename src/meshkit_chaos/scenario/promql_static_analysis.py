"""Static analysis of PromQL queries for lint: whether they parse, and what results they can return."""

from __future__ import annotations

from msgspec import Struct

from meshkit_chaos import promql
from meshkit_chaos.promql.empty_result_explanations import is_filter
from meshkit_chaos.promql.syntax_tree import walk
from meshkit_chaos.slo import Band


class QueryFacts(Struct, frozen=True, kw_only=True):
    """The properties of a parsed PromQL query that lint rules need.

    ``filters`` explains how a comparison removes the bad values, if one does. ``longest_window_ns`` is 0 without a range
    selector. ``single`` means that the query returns at most one series. ``counter`` means that it is a plain selector of one
    metric, as an event indicator requires.
    """

    query: promql.Query
    metrics: frozenset[str]
    filters: str | None
    longest_window_ns: int
    single: bool
    counter: bool

    def constant_result_reason(self, band: Band) -> str | None:
        """Return why the query can never be bad, or never be good, under the threshold ``band``. None if it can be both."""
        never = promql.explain_never_bad(self.query, band) or promql.explain_never_good(self.query, band)
        return never or self.filters or promql.describe_default_value(self.query)

    @property
    def always_fires_reason(self) -> str | None:
        """Why the query, used as an alert, would fire whenever it has data. None if it would not."""
        if any(map(is_filter, walk(self.query.root))) and self.query.kind == "vector":
            return None
        return "this alert has no comparison that filters its series, so it fires whenever it has data and can never be good"


class InvalidQuery(Struct, frozen=True):
    """The result for a PromQL query that cannot be parsed, with the reason in one sentence."""

    reason: str


def analyse_query(text: str) -> QueryFacts | InvalidQuery:
    """Parse and analyse a PromQL query. A query outside the supported subset gives ``InvalidQuery``."""
    try:
        query = promql.parse(text)
    except promql.PromQLError as error:
        return InvalidQuery(str(error))
    plain = query.plain_selector
    return QueryFacts(
        query=query,
        metrics=frozenset(query.metric_names),
        filters=promql.describe_filtering_comparison(query),
        longest_window_ns=max(promql.range_windows(query), default=0),
        single=promql.returns_at_most_one_series(query),
        counter=plain is not None and bool(plain.metric),
    )
