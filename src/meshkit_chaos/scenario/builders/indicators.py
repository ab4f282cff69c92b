"""Building and linting of the indicators (SLIs) of a scenario file."""

import math
import re
from collections.abc import Callable, Mapping
from typing import Final

from msgspec import UNSET, Struct, structs
from msgspec.structs import replace

from meshkit_chaos.scenario.builders.alert_rules import find_alert_rule
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.lint.checks import lint_check
from meshkit_chaos.scenario.lint.exported_series import ExportedSeries, lint_query_against_exported
from meshkit_chaos.scenario.lint.queries import (
    InvalidQuery,
    QueryFacts,
    analyse_query,
    lint_matchers,
    probe_name_matchers,
    probes_read_by,
    reads_only_probes,
)
from meshkit_chaos.scenario.lint.template_names import template_names_of
from meshkit_chaos.scenario.schema.scenarios import IndicatorText, ProbeText
from meshkit_chaos.scenario.templates import MEMBER_TEMPLATES_OF_ANY_KIND, TemplateNames
from meshkit_chaos.scenario.yaml.bindings import build_value, field_default
from meshkit_chaos.scenario.yaml.problems import Location
from meshkit_chaos.slo import Band, CommandCheck, Duration, HttpCheck, Indicator, Probe
from meshkit_chaos.slo.probe import PROBE_SERIES, PROBE_VALUE, BuiltInCheck, WorkloadCheck
from meshkit_chaos.slo.promql.recording_rules import UNDEFINED_SERIES_HINT
from meshkit_chaos.slo.workload import Workload

_BUILT_IN_METRICS: Final = frozenset({"up", *PROBE_SERIES})
_AGGREGATION_BY_NEED: Final = {
    "any": ("max", Band(">=", 1.0)),
    "all": ("min", Band(">=", 1.0)),
    "majority": ("avg", Band(">", 0.5)),
}
"""The PromQL aggregation and the threshold for each value of a probe's ``need`` key."""
_LOOPBACK: Final = re.compile(r"(\w+://)?(localhost\b|127\.|\[::1\])")
_SHARED_TEMPLATE: Final = re.compile(r"\$\{member\.namespace\}|\.svc[\w.]*:\$\{member\.port\.")
"""The member templates that lead to the same Kubernetes Service for every member."""
_MIN_COMMAND_INTERVAL: Final = Duration(10**9)
_MIN_PROBE_INTERVAL: Final = Duration(10**7)


class AnalysedIndicator(Struct, frozen=True, kw_only=True):
    """An indicator, with its sampling interval and the analysis of its query.

    ``every`` is the sampling interval. ``facts`` is None if the query cannot be parsed. ``reads`` lists the probes that the
    query names, including those of other indicators.
    """

    indicator: Indicator
    every: Duration
    facts: QueryFacts | None
    reads: tuple[str, ...] = ()


class LintContext(Struct, frozen=True, kw_only=True):
    """The facts from outside a scenario file that lint checks it against.

    ``environment`` is None if it is unknown. ``round_every`` is the scrape interval. ``exported`` holds the series that a
    target exports, if they were fetched.
    """

    environment: EnvironmentDescription | None
    round_every: Duration
    exported: ExportedSeries | None = None
    read_rules: Callable[[str], bytes | None] = lambda _: None
    """Returns the content of a rule file, given its path from the scenario file."""
    workloads: Mapping[str, Workload] | None = {}
    """The file's workloads, or None if some are invalid."""

    @property
    def known_templates(self) -> TemplateNames:
        """The names that ``${…}`` templates in the scenario file may use. Without an environment, most are accepted."""
        environment = self.environment
        if environment is None:
            return TemplateNames(member=MEMBER_TEMPLATES_OF_ANY_KIND, others=None, certificates=None)
        return template_names_of(environment)


def build_indicators(
    texts: Mapping[str, IndicatorText], *, at: Location, context: LintContext, broken: frozenset[str] | None = frozenset()
) -> dict[str, AnalysedIndicator]:
    """Build and lint every indicator (SLI) of a scenario file, by name.

    An indicator with problems is still returned, so that references to it are not reported as unknown. ``broken`` names the
    indicators that failed validation, or is None if their names are unknown.
    """
    built = {name: _build_indicator(name, text, at=at.child(name), context=context) for name, text in texts.items()}
    probes = {name: analysed.indicator.probe for name, analysed in built.items() if analysed.indicator.probe is not None}
    if broken is not None:
        probe_names, valueless = (
            [*probes, *sorted(broken)],
            frozenset(name for name, probe in probes.items() if not _extracts_value(probe)),
        )
        for name, analysed in built.items():
            _lint_query_sources(
                analysed, probe_names, valueless=valueless, at=at.child(name, _query_key(texts[name])), context=context
            )
    return {name: _link_to_probes(analysed, probes) for name, analysed in built.items()}


def _extracts_value(probe: Probe) -> bool:
    """Return whether a probe records a number: from a JSON response, or about a workload."""
    return isinstance(probe.check, WorkloadCheck) or (isinstance(probe.check, HttpCheck) and probe.check.path is not None)


def _link_to_probes(analysed: AnalysedIndicator, probes: Mapping[str, Probe]) -> AnalysedIndicator:
    """Return a copy of an indicator that lists which of the health ``probes`` its PromQL query reads.

    An indicator that reads only other indicators' probes is sampled at the interval of the most frequent one.
    """
    if analysed.facts is None:
        return analysed
    query = analysed.facts.query
    reads = probes_read_by(query, probes)
    if analysed.indicator.probe is not None or not reads or not reads_only_probes(query, probes):
        return replace(analysed, reads=reads)
    fastest = min(reads, key=lambda name: (probes[name].every, name))
    return replace(
        analysed, reads=reads, indicator=structs.replace(analysed.indicator, source=fastest), every=probes[fastest].every
    )


def _lint_probe_values(analysed: AnalysedIndicator, valueless: frozenset[str], *, at: Location) -> None:
    """Report an indicator whose query reads the metric ``probe_value`` of a probe that never records it.

    ``valueless`` names the probes that extract no number from their responses.
    """
    if analysed.facts is None:
        return
    for selector, matcher in probe_name_matchers(analysed.facts.query):
        found = [name for name in sorted(valueless) if selector.metric == PROBE_VALUE and matcher.matches(name)]
        if found:
            hint = "add `path: …` under `http` to locate the number in the response"
            at.report("MC131", f"the probe {found[0]!r} does not extract a number", hint=hint)


def _lint_query_sources(
    analysed: AnalysedIndicator, probes: list[str], *, valueless: frozenset[str], at: Location, context: LintContext
) -> None:
    """Report an indicator whose query reads series that neither a probe nor the environment's metrics provide.

    ``probes`` names all probes in the file, and ``valueless`` those that extract no number from their responses.
    """
    facts, own = analysed.facts, analysed.indicator.probe is not None
    if facts is None or not (own or _comes_only_from_probes(PROBE_SERIES[0], context)):
        return
    _lint_probe_values(analysed, valueless, at=at)
    unknown = [matcher for _, matcher in probe_name_matchers(facts.query) if not any(map(matcher.matches, probes))]
    for matcher in unknown:
        hint = at.suggest(matcher.value, probes) or f"probes: {', '.join(probes[:8]) or 'none'}"
        at.report("MC131", f"no indicator has a probe that matches {matcher}", hint=hint)
    environment = context.environment
    if environment is None or environment.metrics is not None or own or unknown or reads_only_probes(facts.query, probes):
        return
    wanted = next(iter(sorted(facts.metrics - set(PROBE_SERIES)) or sorted(facts.metrics)), "anything")
    hint = f"add `metrics: {{url: …}}` to {environment.path}"
    at.report("MC104", f"the environment {environment.name} has no metrics to read {wanted} from", hint=hint)


def _comes_only_from_probes(metric: str, context: LintContext) -> bool:
    """Return whether only this tool's health probes produce a metric, because no member is known to export that name."""
    metrics = context.environment.metrics if context.environment is not None else None
    listed = metrics is not None and (metrics.external is not None or metric in metrics.names)
    return context.environment is not None and not listed and not (context.exported and metric in context.exported.series)


def _build_indicator(name: str, text: IndicatorText, *, at: Location, context: LintContext) -> AnalysedIndicator:
    """Build one indicator (SLI) from its YAML settings, analyse its query, and report its lint problems."""
    if text.workload is not None:
        return _build_workload_indicator(name, text, text.workload, at=at, context=context)
    if text.measure is not None:
        at.child("measure").report("MC144", "`measure` needs a `workload`", hint="add `workload: NAME`", of_key=True)
    text = _with_alert_rule(text, at=at, context=context)
    probe = _build_probe(name, text.probe, at=at.child("probe"), context=context) if text.probe is not None else None
    query, band = _resolve_query_and_threshold(name, text, at=at, context=context)
    has_query = text.promql is not None or text.alert is not None
    facts = _analyse_and_lint_query(query, text=text, at=at, context=context) if has_query else analyse_query(query)
    measures = has_query or text.probe is not None
    if text.alert is not None:
        if isinstance(facts, QueryFacts) and (reason := facts.always_fires_reason):
            at.child("alert").report("MC105", reason, hint="end it with a comparison without `bool`, such as `… > 0`")
    elif measures and isinstance(facts, QueryFacts) and text.kind != "event" and (text.promql is None or text.good is not None):
        _lint_constant_result(facts, band, at=at.child("promql" if text.promql is not None else "good"))
    indicator = build_value(
        Indicator,
        text,
        name=name,
        query=query,
        band=band,
        source=name if probe is not None else "scrape",
        probe=probe,
        alert=text.alert is not None,
        pending_for=text.pending_for if text.pending_for and text.pending_for.ns else UNSET,
        keep_firing_for=text.keep_firing_for if text.keep_firing_for and text.keep_firing_for.ns else UNSET,
    )
    every = probe.every if probe is not None else context.round_every
    return AnalysedIndicator(indicator=indicator, every=every, facts=facts if isinstance(facts, QueryFacts) else None)


def _with_alert_rule(text: IndicatorText, *, at: Location, context: LintContext) -> IndicatorText:
    """Return an indicator's keys with the expression and the clauses of the rule that it names, if any."""
    needed = {"rules": "alert", "labels": "rules", "group": "rules", "pending_for": "alert", "keep_firing_for": "alert"}
    for name, other in needed.items():
        if getattr(text, name) is not None and getattr(text, other) is None:
            key = name.removeprefix("pending_")
            at.child(key).report("MC014", f"`{key}` needs `{other}`", hint=f"add `{other}`, or remove `{key}`", of_key=True)
    if text.rules is None or text.alert is None:
        return text
    files = {file: context.read_rules(file) for file in text.rules}
    rule = find_alert_rule(files, text.alert, labels=text.labels or {}, group=text.group, at=at)
    if rule is None:
        return text.model_copy(update={"alert": "up < 0"})  # a valid stand-in, so that the problem is reported only once
    clauses = {name: getattr(rule, name) for name in ("pending_for", "keep_firing_for") if getattr(text, name) is None}
    return text.model_copy(update={"alert": rule.expression, **clauses})


def _build_workload_indicator(
    name: str, text: IndicatorText, workload_name: str, *, at: Location, context: LintContext
) -> AnalysedIndicator:
    """Build an indicator on a workload's operations. It is recorded by a probe that contacts no member."""
    for key in ("promql", "alert", "rules", "probe", "kind"):
        if getattr(text, key) is not None:
            at.child(key).report("MC014", f"`{key}` cannot be combined with `workload`", hint=f"remove `{key}`", of_key=True)
    check = WorkloadCheck(workload=workload_name, measure=text.measure or "success")
    if text.good is None:
        hint = 'good: ">= 0.9"' if check.measure == "success" else 'good: "< 0.1"'
        at.report("MC113", f"the indicator {name!r} has no threshold", hint=hint, of_key=True)
    workload = find_workload(workload_name, context, at=at.child("workload")) or Workload(name="", model="set", operations=())
    interval = Duration(math.ceil(1000 / workload.load.rate) * 10**6) if workload.load else workload.every
    every = max(field_default(Probe.every), interval * 2)
    probe = Probe(name=name, check=check, every=every, timeout=every * 2 + workload.timeout, asked_from=workload.asked_from)
    query = f'max({PROBE_VALUE}{{probe="{name}"}})'
    indicator = build_value(
        Indicator, text, name=name, query=query, band=text.good or Band("==", 1.0), source=name, probe=probe
    )
    facts = analyse_query(query)
    return AnalysedIndicator(indicator=indicator, every=every, facts=facts if isinstance(facts, QueryFacts) else None)


def find_workload(name: str, context: LintContext, *, at: Location) -> Workload | None:
    """Return the workload that a key at ``at`` names, or report that the file has none of that name."""
    if context.workloads is not None and name not in context.workloads:
        known = f"known: {', '.join(context.workloads)}" if context.workloads else ""
        hint = (
            at.suggest(name, context.workloads) or known or f"define it: `workloads: {{{name}: {{model: …, operations: …}}}}`"
        )
        at.report("MC144", f"unknown workload {name!r}", hint=hint)
    return (context.workloads or {}).get(name)


def _query_key(text: IndicatorText) -> str:
    """Return the YAML key that holds the indicator's query: ``promql`` or ``alert``."""
    return "promql" if text.alert is None else "alert"


def _lint_alert_keys(text: IndicatorText, *, at: Location) -> None:
    """Report YAML keys of an indicator that conflict with ``alert``, which defines both the query and what is bad."""
    given = {
        ("promql",): text.promql is not None,
        ("good",): text.good is not None,
        ("kind",): text.kind == "event",
        ("probe", "need"): text.probe is not None and text.probe.need is not None,
    }
    for place in (place for place, is_given in given.items() if is_given):
        message = f"`{place[-1]}` cannot be combined with `alert`, which is bad whenever its expression returns anything"
        at.child(*place).report("MC014", message, hint="use only one of them", of_key=True)


def _default_need(text: ProbeText, environment: EnvironmentDescription | None) -> str:
    """Return ``all`` for a probe that sends every member's request to the same address, and otherwise ``any``.

    Behind a load balancer, ``any`` would let the requests that reach a healthy member hide those that fail.
    """
    if isinstance(check := text.value(), CommandCheck | BuiltInCheck):
        return "all" if text.certificate else "any"
    address = check.url if isinstance(check, HttpCheck) else check.address
    if environment is not None and environment.network and not text.asked_from and _LOOPBACK.match(address):
        return "any"  # each member has its own loopback interface
    return "any" if "${member." in _SHARED_TEMPLATE.sub("", repr(check)) else "all"


def _resolve_query_and_threshold(name: str, text: IndicatorText, *, at: Location, context: LintContext) -> tuple[str, Band]:
    """Return an indicator's PromQL query and threshold, and report missing or conflicting keys."""
    if text.alert is not None:
        _lint_alert_keys(text, at=at)
        return text.alert, Band("==", 0.0)
    if text.promql is None and text.probe is None:
        at.report(
            "MC012", f"the indicator {name!r} has nothing to measure", hint="add `promql:`, `alert:` or `probe:`", of_key=True
        )
        return "vector(NaN)", Band("==", 1.0)
    if text.promql is None:
        assert text.probe is not None
        if text.kind == "event":
            at.child("kind").report("MC112", "a probe without a query is a state, not a counter", hint="remove `kind:`")
        aggregate, band = _AGGREGATION_BY_NEED[text.probe.need or _default_need(text.probe, context.environment)]
        return f'{aggregate}(probe_success{{probe="{name}"}})', text.good or band
    if text.probe is not None and text.probe.need is not None:
        hint = "remove either `need` or the query"
        at.child("probe", "need").report(
            "MC014",
            "`need` and `promql` cannot be combined, because both define how the probe's results are evaluated",
            hint=hint,
            of_key=True,
        )
    if text.good is None and text.kind != "event":
        at.report("MC113", f"the indicator {name!r} has no threshold", hint='good: "== 1"', of_key=True)
    return text.promql, text.good or Band("==", 0.0 if text.kind == "event" else 1.0)


def _analyse_and_lint_query(
    query: str, *, text: IndicatorText, at: Location, context: LintContext
) -> QueryFacts | InvalidQuery:
    """Parse an indicator's query, and report syntax errors and unknown metrics or labels."""
    at = at.child(_query_key(text))
    facts = analyse_query(query)
    if isinstance(facts, InvalidQuery):
        at.report("MC103", facts.reason)
        return facts
    _lint_metric_names(facts, text=text, at=at, context=context)
    lint_matchers(facts.query, context.environment, context.exported, at=at)
    if text.kind == "event" and text.alert is None and not facts.counter:
        hint = f"write {min(facts.metrics)}" if facts.metrics else "use a single metric"
        at.report("MC112", "an indicator with `kind: event` needs a plain counter, without functions or operators", hint=hint)
    return facts


def _lint_constant_result(facts: QueryFacts, band: Band, *, at: Location) -> None:
    """Report an indicator's query that can never be bad, or never be good, under its threshold ``band``."""
    reason = facts.constant_result_reason(band)
    if reason is not None:
        hint = (
            "move the comparison from the query to `good:`, or use `alert:`" if facts.filters else "change `good:` or the query"
        )
        at.report("MC105", reason, hint=hint)


def _lint_metric_names(facts: QueryFacts, *, text: IndicatorText, at: Location, context: LintContext) -> None:
    """Report metrics in a query that the environment does not provide, or that a probe's query cannot read."""
    environment = context.environment
    if context.exported is not None and text.probe is None:
        by_server = environment is not None and environment.metrics is not None and environment.metrics.external is not None
        lint_query_against_exported(facts.query, context.exported, known=_BUILT_IN_METRICS, by_server=by_server, at=at)
    if environment is None:
        return
    wanted = sorted(facts.metrics - _BUILT_IN_METRICS)
    names = environment.metrics.names if environment.metrics is not None else ()
    is_scraped = environment.metrics is not None and environment.metrics.external is None
    for metric in wanted if is_scraped and not names and context.exported is None else ():
        if ":" in metric:
            message = f"{metric} is named like a recorded series, but no rule file of this indicator defines it"
            at.report("MC104", message, hint=UNDEFINED_SERIES_HINT, severity="warning")
    for metric in wanted if names and context.exported is None else ():  # fetched series override the list
        if metric not in names:
            hint = at.suggest(metric, names) or f"if the metric exists, add it to metrics.names in {environment.path}"
            at.report("MC104", f"the environment {environment.name} does not list the metric {metric}", hint=hint)
    if text.probe is not None and wanted:
        at.report(
            "MC104", f"a probe's query can read only the probe's series, not {wanted[0]}", hint="split it into two indicators"
        )


def _build_probe(name: str, text: ProbeText, *, at: Location, context: LintContext) -> Probe:
    """Build an indicator's periodic health probe, and lint its check, its interval and the client that sends it."""
    check = text.value()
    lint_check(check, at=at, known=context.known_templates)
    if text.asked_from is not None and context.environment is not None:
        lint_client_name(text.asked_from, context.environment, at=at.child("from"))
    built_in = "ready" if text.ready else "certificate" if text.certificate else ""
    if text.asked_from is not None and built_in:
        message = f"`from` cannot be combined with `{built_in}`, which sends no request"
        at.child("from").report("MC014", message, hint="remove `from`", of_key=True)
    is_expensive = isinstance(check, CommandCheck | BuiltInCheck)
    every = text.every or (_MIN_COMMAND_INTERVAL if is_expensive else field_default(Probe.every))
    fastest = _MIN_COMMAND_INTERVAL if is_expensive else _MIN_PROBE_INTERVAL
    if every < fastest:
        what = f"a `{built_in}` check" if built_in else "a command" if is_expensive else "a probe"
        at.child("every").report(
            "MC119", f"running {what} every {every} is too often; the shortest interval is {fastest}", hint=f"write {fastest}"
        )
    fixed_rate = False if text.fixed_rate is False else UNSET
    return build_value(Probe, text, name=name, check=check, every=every, timeout=text.timeout or every, fixed_rate=fixed_rate)


def lint_client_name(client: str, environment: EnvironmentDescription, *, at: Location) -> None:
    """Report a ``from`` key of a probe or a workload that names no long-running client of the environment."""
    clients = [one.name for one in environment.clients if not one.once]
    if client not in clients:
        hint = at.suggest(client, clients) or (
            f"long-running clients: {', '.join(clients)}"
            if clients
            else "add a long-running client under `clients`, or remove `from`"
        )
        at.report("MC139", f"{environment.name} has no client {client!r} to send requests from", hint=hint)
