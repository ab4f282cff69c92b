"""Lint of pasted queries: alert expressions, Grafana variables, and matchers that select nothing."""

import json

import pytest

from meshkit_chaos.base.errors import Problem
from meshkit_chaos.scenario.lint.exported_series import ExportedSeries
from meshkit_chaos.scenario.loading import load_environment, load_scenarios
from meshkit_chaos.slo.promql import make_labels

ENVIRONMENT = """version: 1
name: lab
kind: process
members: {count: 3, name: "node-${index}"}
ports: [web]
command: [mesh]
ready: {tcp: {address: "${member.host}:${member.port.web}"}}
metrics: %s
"""
DIRECT = '{url: "http://${member.host}:${member.port.web}/metrics"}'
SERVER = '{prometheus: {url: "http://prom:9090", every: 200ms}}'
SCENARIOS = """version: 1
indicators:
  watched: %s
scenarios:
  - id: one-down
    title: x
    steady_state: {for: 2s, indicators: [watched]}
    steps: [{fault: kill, target: {count: 1}, hold: 2m}]
    objectives: [{converge: watched, within: 20s}]
"""
PAGE = ExportedSeries.from_labels(
    [
        make_labels("x", {"a": "1", "b": "1"}),
        make_labels("x", {"a": "2", "b": "2"}),
        make_labels("peer", {"member": "p", "job": "own"}),
    ],
    where="page",
)


def lint_indicator(
    indicator: dict[str, object], *, metrics: str = DIRECT, page: ExportedSeries | None = None
) -> tuple[Problem, ...]:
    environment = load_environment((ENVIRONMENT % metrics).encode(), path="lab.yaml")
    assert environment.value is not None, environment.problems
    text = (SCENARIOS % json.dumps(indicator)).encode()
    return load_scenarios(text, path="x.yaml", environment=environment.value, exported=page).problems


def rules_and_severities(some: tuple[Problem, ...]) -> list[str]:
    return [f"{one.rule} {one.severity}" for one in some]


@pytest.mark.parametrize(
    ("indicator", "expected"),
    [
        ({"alert": "x == 0"}, []),
        ({"alert": "absent(x)"}, []),
        ({"alert": "(sum(x) or vector(0)) < 1", "missing": "skip"}, []),
        ({"alert": "predict_linear(x[5s], 60) < 0 and on () hour() > 8"}, []),
        ({"alert": "probe_success == 0", "probe": {"http": {"url": "http://${member.host}/"}}}, []),
        ({"alert": "rate(x[5m]) > 1"}, ["MC106 error"]),
        ({"alert": "sum(x)"}, ["MC105 error"]),
        ({"alert": "x > bool 0"}, ["MC105 error"]),
        ({"alert": "scalar(x > 1)"}, ["MC105 error"]),
        ({"alert": "x =="}, ["MC103 error"]),
        ({"alert": "x == 0", "good": "== 1"}, ["MC014 error"]),
        ({"alert": "x == 0", "promql": "sum(x)"}, ["MC014 error"]),
        ({"alert": "x == 0", "kind": "event"}, ["MC014 error"]),
    ],
)
def test_an_alert_is_accepted_unchanged(indicator: dict[str, object], expected: list[str]) -> None:
    """An alert needs no threshold or aggregation, and the rule about long windows still applies."""
    assert rules_and_severities(lint_indicator(indicator)) == expected


@pytest.mark.parametrize(
    ("query", "variable", "severity"),
    [
        ("sum(rate(x[$__rate_interval]))", "$__rate_interval", "error"),
        ("sum(increase(x[${__range_s}s]))", "${__range_s}", "error"),
        ("sum(rate(x[[[window]]]))", "[[window]]", "error"),
        ("sum(x offset $shift)", "$shift", "error"),
        ("sum(${prefix}_x) * $factor", "${prefix}", "error"),
        ('sum(x{a="$cluster"})', "$cluster", "warning"),
        ('sum(x{a!~"$pods"})', "$pods", "warning"),
        ('sum(x{job="[[job]]"})', "[[job]]", "warning"),
        ('sum(x{a="${env:raw}-db"})', "${env:raw}", "warning"),
    ],
)
def test_a_grafana_variable_is_named(query: str, variable: str, severity: str) -> None:
    """A Grafana variable is an error where it breaks the syntax, and a warning inside a label value."""
    (problem,) = lint_indicator({"promql": query, "good": "== 0"})
    assert (problem.rule, problem.severity) == ("MC103", severity)
    assert problem.message.startswith(variable)


def test_a_grafana_variable_in_a_regular_expression_is_named() -> None:
    """Whether or not the pattern can be compiled, the variable is named."""
    (problem,) = lint_indicator({"promql": 'sum(x{a=~"${pods:regex}"})', "good": "== 0"})
    assert problem.message.startswith("${pods:regex}")


@pytest.mark.parametrize(
    "query",
    [
        'sum(x{a=~"b$|c$"})',
        'sum(x{a=~"[[:alpha:]]+"})',
        'sum(label_replace(x, "b", "$1 ${n}", "a", "(?P<n>.*)"))',
        "sum(x) # $old",
    ],
)
def test_other_dollar_signs_are_no_variables(query: str) -> None:
    """Anchors, character classes, replacements and comments are left alone."""
    assert not lint_indicator({"promql": query, "good": "== 0"})


@pytest.mark.parametrize(
    ("selector", "metrics", "expected"),
    [
        ('x{job="lab"}', DIRECT, []),
        ('x{job="etcd"}', DIRECT, ["MC131 warning"]),
        ('up{job=~".*etcd.*"}', DIRECT, ["MC131 warning"]),
        ('x{job="etcd"}', DIRECT[:-1] + ", job: etcd}", []),
        ('x{job="etcd"}', SERVER, []),
        ('x{namespace="a"}', SERVER, ["MC131 warning"]),
        ('x{a="1", b="2"}', DIRECT, ["MC131 warning"]),
        ('peer{job="own", member="p"}', DIRECT, []),
        ('peer{exported_job="own", exported_member="p"}', DIRECT, []),
        ('peer{member="q"}', DIRECT, ["MC131 warning"]),
    ],
)
def test_a_matcher_that_selects_nothing_on_the_page_is_named(selector: str, metrics: str, expected: list[str]) -> None:
    """Matchers are checked together, against the page and the labels that a scrape adds."""
    assert (
        rules_and_severities(lint_indicator({"promql": f"sum({selector})", "good": "== 0"}, metrics=metrics, page=PAGE))
        == expected
    )
