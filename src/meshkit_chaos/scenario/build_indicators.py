"""Building and linting of the indicators (SLIs) of a scenario file."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from msgspec import Struct, structs
from msgspec.structs import replace

from meshkit_chaos.scenario.checks import lint_check
from meshkit_chaos.scenario.environment import EnvironmentDescription
from meshkit_chaos.scenario.exported import Exported, lint_exported
from meshkit_chaos.scenario.filling import filled, usual
from meshkit_chaos.scenario.findings import At
from meshkit_chaos.scenario.grammar import IndicatorText, ProbeText
from meshkit_chaos.scenario.lint_matchers import lint_matchers
from meshkit_chaos.scenario.probed import named_probes, probes_read, reads_only
from meshkit_chaos.scenario.queries import QueryFacts, Unreadable, query_facts
from meshkit_chaos.scenario.reachable import known_in
from meshkit_chaos.scenario.templates import TemplateValues
from meshkit_chaos.slo import Band, CommandCheck, Duration, HttpCheck, Indicator, Probe
from meshkit_chaos.slo.probe import PROBE_SERIES, PROBE_VALUE

_ALWAYS_THERE: Final = frozenset({"up", *PROBE_SERIES})
_NEED: Final = {"any": ("max", Band(">=", 1.0)), "all": ("min", Band(">=", 1.0)), "majority": ("avg", Band(">", 0.5))}
"""The PromQL aggregation and the threshold for each value of a probe's ``need`` key."""
_FASTEST_COMMAND: Final = Duration(10**9)
_FASTEST_PROBE: Final = Duration(10**7)


class MeasuredIndicator(Struct, frozen=True, kw_only=True):
    """An indicator, with its sampling interval and the analysis of its query.

    ``every`` is the sampling interval. ``facts`` is None if the query cannot be parsed. ``reads`` lists the probes that the
    query names, including those of other indicators.
    """

    indicator: Indicator
    every: Duration
    facts: QueryFacts | None
    reads: tuple[str, ...] = ()


class Surroundings(Struct, frozen=True, kw_only=True):
    """The facts from outside a scenario file that lint checks it against.

    ``environment`` is None if it is unknown. ``round_every`` is the scrape interval. ``exported`` holds the series that a
    target exports, if they were fetched.
    """

    environment: EnvironmentDescription | None
    round_every: Duration
    exported: Exported | None = None

    @property
    def known_templates(self) -> TemplateValues:
        """The names that templates may refer to. Without an environment, most names are accepted."""
        environment = self.environment
        if environment is None:
            return TemplateValues(others=None, certificates=None)
        return known_in(environment)


def measured_indicators(
    written: Mapping[str, IndicatorText], *, at: At, around: Surroundings, broken: frozenset[str] | None = frozenset()
) -> dict[str, MeasuredIndicator]:
    """Build and lint every indicator of a file.

    An indicator with problems is still returned, so that references to it are not reported as unknown. ``broken`` names the
    indicators that failed validation, or is None if their names are unknown.
    """
    found = {name: _measured(name, text, at=at.below(name), around=around) for name, text in written.items()}
    probes = {name: one.indicator.probe for name, one in found.items() if one.indicator.probe is not None}
    if broken is not None:
        every, numberless = [*probes, *sorted(broken)], frozenset(name for name, probe in probes.items() if not _finds(probe))
        for name, one in found.items():
            _lint_sources(one, every, numberless=numberless, at=at.below(name, _query_key(written[name])), around=around)
    return {name: _with_probes(one, probes) for name, one in found.items()}


def _finds(probe: Probe) -> bool:
    """Return whether a probe extracts a number from its responses."""
    return isinstance(probe.check, HttpCheck) and probe.check.path is not None


def _with_probes(measured: MeasuredIndicator, probes: Mapping[str, Probe]) -> MeasuredIndicator:
    """Return the indicator with the names of the probes that its query reads.

    An indicator that reads only other indicators' probes is sampled at the interval of the most frequent one.
    """
    if measured.facts is None:
        return measured
    query = measured.facts.query
    reads = probes_read(query, probes)
    if measured.indicator.probe is not None or not reads or not reads_only(query, probes):
        return replace(measured, reads=reads)
    first = min(reads, key=lambda name: (probes[name].every, name))
    return replace(
        measured, reads=reads, indicator=structs.replace(measured.indicator, source=first), every=probes[first].every
    )


def _lint_numbers(measured: MeasuredIndicator, numberless: frozenset[str], *, at: At) -> None:
    """Report a query that reads ``probe_value`` from one of the ``valueless`` probes, which extract no number."""
    if measured.facts is None:
        return
    for selector, matcher in named_probes(measured.facts.query):
        found = [name for name in sorted(numberless) if selector.metric == PROBE_VALUE and matcher.matches(name)]
        if found:
            hint = "add `path: …` under `http` to locate the number in the response"
            at.say("MC131", f"the probe {found[0]!r} does not extract a number", hint=hint)


def _lint_sources(
    measured: MeasuredIndicator, probes: list[str], *, numberless: frozenset[str], at: At, around: Surroundings
) -> None:
    """Report a query that reads series which neither a probe nor the environment's metrics provide."""
    facts, own = measured.facts, measured.indicator.probe is not None
    if facts is None or not (own or _only_probes_leave(PROBE_SERIES[0], around)):
        return
    _lint_numbers(measured, numberless, at=at)
    unknown = [matcher for _, matcher in named_probes(facts.query) if not any(map(matcher.matches, probes))]
    for matcher in unknown:
        hint = at.meant(matcher.value, probes) or f"probes: {', '.join(probes[:8]) or 'none'}"
        at.say("MC131", f"no indicator has a probe that matches {matcher}", hint=hint)
    environment = around.environment
    if environment is None or environment.metrics is not None or own or unknown or reads_only(facts.query, probes):
        return
    wanted = next(iter(sorted(facts.metrics - set(PROBE_SERIES)) or sorted(facts.metrics)), "anything")
    hint = f"add `metrics: {{url: …}}` to {environment.path}"
    at.say("MC104", f"the environment {environment.name} has no metrics to read {wanted} from", hint=hint)


def _only_probes_leave(metric: str, around: Surroundings) -> bool:
    """Return whether a metric is known to come only from probes, and not from members that export the same name."""
    metrics = around.environment.metrics if around.environment is not None else None
    listed = metrics is not None and (metrics.external is not None or metric in metrics.names)
    return around.environment is not None and not listed and not (around.exported and metric in around.exported.series)


def _measured(name: str, text: IndicatorText, *, at: At, around: Surroundings) -> MeasuredIndicator:
    """Build and lint one indicator."""
    probe = _probe(name, text.probe, at=at.below("probe"), around=around) if text.probe is not None else None
    query, band = _query_and_band(name, text, at=at)
    written = text.promql is not None or text.alert is not None
    facts = _facts(query, text=text, at=at, around=around) if written else query_facts(query)
    measures = written or text.probe is not None
    if text.alert is not None:
        if isinstance(facts, QueryFacts) and (reason := facts.always_fires):
            at.below("alert").say("MC105", reason, hint="end it with a comparison without `bool`, such as `… > 0`")
    elif measures and isinstance(facts, QueryFacts) and text.kind != "event" and (text.promql is None or text.good is not None):
        _lint_purpose(facts, band, at=at.below("promql" if text.promql is not None else "good"))
    indicator = filled(
        Indicator,
        text,
        name=name,
        query=query,
        band=band,
        source=name if probe is not None else "scrape",
        probe=probe,
        alert=text.alert is not None,
    )
    every = probe.every if probe is not None else around.round_every
    return MeasuredIndicator(indicator=indicator, every=every, facts=facts if isinstance(facts, QueryFacts) else None)


def _query_key(text: IndicatorText) -> str:
    """Return the YAML key that holds the indicator's query: ``promql`` or ``alert``."""
    return "promql" if text.alert is None else "alert"


def _lint_alert_keys(text: IndicatorText, *, at: At) -> None:
    """Report keys that conflict with ``alert``, which already defines what is measured and when that is bad."""
    given = {
        ("promql",): text.promql is not None,
        ("good",): text.good is not None,
        ("kind",): text.kind == "event",
        ("probe", "need"): text.probe is not None and text.probe.need is not None,
    }
    for place in (place for place, is_given in given.items() if is_given):
        message = f"`{place[-1]}` cannot be combined with `alert`, which is bad whenever its expression returns anything"
        at.below(*place).say("MC014", message, hint="use only one of them", of_key=True)


def _query_and_band(name: str, text: IndicatorText, *, at: At) -> tuple[str, Band]:
    """Return an indicator's PromQL query and threshold, and report missing or conflicting keys."""
    if text.alert is not None:
        _lint_alert_keys(text, at=at)
        return text.alert, Band("==", 0.0)
    if text.promql is None and text.probe is None:
        at.say(
            "MC012", f"the indicator {name!r} has nothing to measure", hint="add `promql:`, `alert:` or `probe:`", of_key=True
        )
        return "vector(NaN)", Band("==", 1.0)
    if text.promql is None:
        assert text.probe is not None
        if text.kind == "event":
            at.below("kind").say("MC112", "a probe without a query is a state, not a counter", hint="remove `kind:`")
        aggregate, band = _NEED[text.probe.need or "any"]
        return f'{aggregate}(probe_success{{probe="{name}"}})', text.good or band
    if text.probe is not None and text.probe.need is not None:
        hint = "remove either `need` or the query"
        at.below("probe", "need").say(
            "MC014",
            "`need` and `promql` cannot be combined, because both define how the probe's results are evaluated",
            hint=hint,
            of_key=True,
        )
    if text.good is None and text.kind != "event":
        at.say("MC113", f"the indicator {name!r} has no threshold", hint='good: "== 1"', of_key=True)
    return text.promql, text.good or Band("==", 0.0 if text.kind == "event" else 1.0)


def _facts(query: str, *, text: IndicatorText, at: At, around: Surroundings) -> QueryFacts | Unreadable:
    """Parse an indicator's query, and report syntax errors and unknown metrics or labels."""
    at = at.below(_query_key(text))
    facts = query_facts(query)
    if isinstance(facts, Unreadable):
        at.say("MC103", facts.reason)
        return facts
    _lint_metrics(facts, text=text, at=at, around=around)
    lint_matchers(facts.query, around.environment, around.exported, at=at)
    if text.kind == "event" and text.alert is None and not facts.counter:
        hint = f"write {min(facts.metrics)}" if facts.metrics else "use a single metric"
        at.say("MC112", "an indicator with `kind: event` needs a plain counter, without functions or operators", hint=hint)
    return facts


def _lint_purpose(facts: QueryFacts, band: Band, *, at: At) -> None:
    """Report a query that can never be bad, or never be good, under its threshold."""
    reason = facts.pointless(band)
    if reason is not None:
        hint = (
            "move the comparison from the query to `good:`, or use `alert:`" if facts.filters else "change `good:` or the query"
        )
        at.say("MC105", reason, hint=hint)


def _lint_metrics(facts: QueryFacts, *, text: IndicatorText, at: At, around: Surroundings) -> None:
    """Report metrics in a query that the environment does not provide, or that a probe's query cannot read."""
    environment = around.environment
    if around.exported is not None and text.probe is None:
        by_server = environment is not None and environment.metrics is not None and environment.metrics.external is not None
        lint_exported(facts.query, around.exported, known=_ALWAYS_THERE, by_server=by_server, at=at)
    if environment is None:
        return
    wanted = sorted(facts.metrics - _ALWAYS_THERE)
    names = environment.metrics.names if environment.metrics is not None else ()
    for metric in wanted if names and around.exported is None else ():  # fetched series override the list
        if metric not in names:
            hint = at.meant(metric, names) or f"if the metric exists, add it to metrics.names in {environment.path}"
            at.say("MC104", f"the environment {environment.name} does not list the metric {metric}", hint=hint)
    if text.probe is not None and wanted:
        at.say(
            "MC104", f"a probe's query can read only the probe's series, not {wanted[0]}", hint="split it into two indicators"
        )


def _probe(name: str, text: ProbeText, *, at: At, around: Surroundings) -> Probe:
    """Build an indicator's probe, and lint its check, origin and interval."""
    check = text.value()
    lint_check(check, at=at, known=around.known_templates)
    if text.asked_from is not None and around.environment is not None:
        _lint_place(text.asked_from, around.environment, at=at.below("from"))
    is_command = isinstance(check, CommandCheck)
    every = text.every or (_FASTEST_COMMAND if is_command else usual(Probe.every))
    fastest = _FASTEST_COMMAND if is_command else _FASTEST_PROBE
    if every < fastest:
        what = "a command" if is_command else "a probe"
        at.below("every").say(
            "MC119", f"running {what} every {every} is too often; the shortest interval is {fastest}", hint=f"write {fastest}"
        )
    return filled(Probe, text, name=name, check=check, every=every, timeout=text.timeout or every)


def _lint_place(client: str, environment: EnvironmentDescription, *, at: At) -> None:
    """Report a probe whose ``from`` key does not name a long-running client of the environment."""
    clients = [one.name for one in environment.clients if not one.once]
    if client not in clients:
        hint = at.meant(client, clients) or (
            f"long-running clients: {', '.join(clients)}"
            if clients
            else "add a long-running client under `clients`, or remove `from`"
        )
        at.say("MC139", f"{environment.name} has no client {client!r} to probe from", hint=hint)
