"""Static analysis of PromQL queries: whether they parse, which probes they read, and matchers that can never match."""

from collections.abc import Collection, Iterable, Sequence
from typing import Final

from msgspec import Struct

from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.environment.target_labels import scrape_config_of
from meshkit_chaos.scenario.lint.exported_series import ExportedSeries
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.scenario.yaml.problems import Location
from meshkit_chaos.slo import Band, Indicator, TcpCheck, promql
from meshkit_chaos.slo.probe import PROBE_SERIES, ReadyCheck
from meshkit_chaos.slo.promql import Matcher, Query
from meshkit_chaos.slo.promql.empty_results import is_filter
from meshkit_chaos.slo.promql.query_text import find_variables
from meshkit_chaos.slo.promql.syntax_tree import walk

# Lint of PromQL label matchers that can never match: unfilled Grafana variables and unknown ``job`` values.
#
# Both are warnings, because such queries are valid PromQL.


def lint_matchers(
    query: Query, environment: EnvironmentDescription | None, exported: ExportedSeries | None, *, at: Location
) -> None:
    """Warn about unfilled Grafana variables, and ``job`` matchers that match no target of the environment.

    ``exported`` is a member's metrics page, which may have ``job`` labels of its own.
    """
    lint_grafana_variables(query, at=at)
    if environment is None or environment.metrics is None or not (jobs := set(scrape_config_of(environment).jobs.values())):
        return
    matchers = [
        (selector.metric, candidate)
        for selector in query.selectors
        for candidate in selector.matchers
        if candidate.name == "job"
    ]
    unmatched: dict[Matcher, None] = {}
    for metric, matcher in matchers:
        own = {labels["job"] for labels in exported.series.get(metric, ()) if "job" in labels} if exported else set()
        if not any(map(matcher.matches, jobs | own)) and not find_variables(matcher.value):
            unmatched[matcher] = None
    for matcher in unmatched:
        known = ", ".join(f'"{job}"' for job in sorted(jobs))
        hint = f"write `job: {matcher.value if matcher.op == '=' else '…'}` under `metrics` in {environment.path}"
        at.report("MC131", f"{matcher} matches no target of {environment.name} (job is {known})", hint=hint, severity="warning")


def lint_grafana_variables(query: Query, *, at: Location) -> None:
    """Warn about unfilled Grafana variables in label values. Elsewhere, they are syntax errors for the parser."""
    matchers = dict.fromkeys(matcher for selector in query.selectors for matcher in selector.matchers)
    for matcher in matchers:
        for variable in find_variables(matcher.value):
            message = f"{variable} in {matcher} is an unfilled Grafana variable, and is matched literally"
            at.report("MC103", message, hint="replace it with its value, or remove the matcher", severity="warning")


_MEMBER_LABEL: Final = "member"


def probes_read_by(query: promql.Query, probes: Iterable[str]) -> tuple[str, ...]:
    """Return the names of the health ``probes`` whose metrics a PromQL query reads, in their given order.

    The result is empty if the query selects no probe by name.
    """
    if not probe_name_matchers(query):
        return ()
    return tuple(probe for probe in probes if any(_selects_probe(selector, probe) for selector in query.selectors))


def connect_only_probes(indicator: Indicator, indicators: Iterable[Indicator]) -> tuple[str, ...]:
    """Return the names of the TCP probes that ``indicator`` reads and that only connect, without expecting a reply.

    The probes are looked up in ``indicators``. The kernel completes the handshake for a listening process, so such a probe
    succeeds even if the process is frozen.
    """
    probes = [candidate.probe for candidate in indicators if candidate.probe is not None]
    names = [probe.name for probe in probes if isinstance(probe.check, TcpCheck) and probe.check.expect is None]
    try:
        selectors = promql.parse(indicator.query).selectors if names else ()
    except promql.PromQLError:
        return ()
    return tuple(name for name in names if any(_selects_probe(selector, name) for selector in selectors))


def only_checks_open_ports(scenario: Scenario, objectives: Collection[str] = ()) -> bool:
    """Return whether nothing that can fail a scenario reads an answer. A port can be open although every request fails.

    ``objectives`` restricts the scenario to the objectives with these ids.
    """
    deciding = [one for one in scenario.objectives if not one.informational and (not objectives or one.id in objectives)]
    if not deciding or not all(objective.on_indicator for objective in deciding):
        return False
    names = {*(objective.indicator for objective in deciding), *scenario.rollback.verify}
    read = [indicator for indicator in scenario.indicators if indicator.name in names]
    return bool(read) and all(_reads_only_open_ports(indicator, scenario.indicators) for indicator in read)


def _reads_only_open_ports(indicator: Indicator, indicators: Sequence[Indicator]) -> bool:
    try:
        query = promql.parse(indicator.query)
    except promql.PromQLError:
        return False
    probes = [one.probe for one in indicators if one.probe is not None]
    unverified = (probe.name for probe in probes if probe.check == ReadyCheck(unverified=True))
    connecting = {*connect_only_probes(indicator, indicators), *unverified}
    others = (probe.name for probe in probes if probe.name not in connecting)
    return reads_only_probes(query, connecting) and not probes_read_by(query, others)


def reads_only_probes(query: promql.Query, probes: Iterable[str]) -> bool:
    """Return whether a PromQL query reads nothing but the metrics that the named health probes record."""
    known = tuple(probes)
    selectors = tuple(query.selectors)
    return bool(selectors) and all(
        selector.metric in PROBE_SERIES and any(_selects_probe(selector, probe) for probe in known) for selector in selectors
    )


def probe_name_matchers(query: promql.Query) -> tuple[tuple[promql.Selector, promql.Matcher], ...]:
    """Return each PromQL matcher such as ``probe="NAME"`` that selects a health probe by name, with its selector."""
    return tuple(
        (selector, matcher)
        for selector in query.selectors
        if selector.metric in PROBE_SERIES
        for matcher in selector.matchers
        if matcher.name == "probe" and matcher.op in {"=", "=~"} and not matcher.matches("")
    )


def _selects_probe(selector: promql.Selector, probe: str) -> bool:
    """Return whether a PromQL selector matches any metric series that the named health probe records."""
    return any(
        selector.metric in {"", metric}
        and all(
            matcher.matches({"__name__": metric, "probe": probe}.get(matcher.name, ""))
            for matcher in selector.matchers
            if matcher.name != _MEMBER_LABEL
        )
        for metric in PROBE_SERIES
    )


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
