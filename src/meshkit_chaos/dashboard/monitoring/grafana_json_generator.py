"""Generates a Grafana dashboard for the Prometheus metrics and for a history in PostgreSQL.

Grafana prompts for the two data sources on import. The upper half of the dashboard works without PostgreSQL. A test runs every
query against a real Prometheus and a real PostgreSQL.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any, Final

from meshkit_chaos.dashboard.monitoring.alert_rules import render_alert_rules

DASHBOARD_FILE: Final = "meshkit-chaos-overview.json"
ALERTS_FILE: Final = "meshkit-chaos-alerts.yaml"
_PROMETHEUS: Final = {"type": "prometheus", "uid": "${prometheus}"}
_POSTGRES: Final = {"type": "grafana-postgresql-datasource", "uid": "${postgres}"}
_GRID_WIDTH: Final = 24

_Panel = dict[str, Any]

_INVOCATIONS_SQL: Final = """SELECT i.at / 1000000 AS time, max(r.ended) / 1000000 AS timeend,
  i.verdict || ': ' || i.sentence AS text, i.verdict || ',' || i.environment AS tags
FROM invocations i JOIN results s ON s.invocation = i.invocation JOIN runs r ON r.result = s.result
WHERE $__unixEpochNanoFilter(i.at) GROUP BY i.invocation, i.at, i.verdict, i.sentence, i.environment ORDER BY i.at"""
_TIMES_SQL: Final = """SELECT s.at / 1000000000.0 AS time, s.scenario || ' ' || o.name AS metric,
  coalesce(o.hi, o.lo) / 1000000000.0 AS value
FROM results s JOIN runs r ON r.result = s.result JOIN objectives o ON o.run = r.run
WHERE $__unixEpochNanoFilter(s.at) AND o.lo IS NOT NULL AND NOT o.informational AND r.invalidated = ''
ORDER BY s.at"""
_VERDICTS_SQL: Final = """SELECT floor(s.at / 1000000000.0 / 86400) * 86400 AS time, s.verdict AS metric, count(*) AS value
FROM results s WHERE $__unixEpochNanoFilter(s.at) AND NOT s.invalidated GROUP BY 1, 2 ORDER BY 1"""
_FAILED_SQL: Final = """\
SELECT to_timestamp(s.at / 1000000000.0) AS began, s.scenario, s.verdict, s.environment, s.sentence, i.subject
FROM results s JOIN invocations i ON i.invocation = s.invocation
WHERE $__unixEpochNanoFilter(s.at) AND s.verdict <> 'pass' AND NOT s.invalidated ORDER BY s.at DESC LIMIT 100"""


def render_grafana_files() -> dict[str, str]:
    """Return the contents of the Grafana dashboard and of the Prometheus alert rules, by file name."""
    return {
        DASHBOARD_FILE: json.dumps(build_grafana_dashboard(), indent=2, ensure_ascii=False) + "\n",
        ALERTS_FILE: render_alert_rules(),
    }


def build_grafana_dashboard() -> dict[str, Any]:
    """Build the JSON model that Grafana imports. It uses schema 39, for Grafana 10.4 and later."""
    return {
        "uid": "meshkit-chaos-overview",
        "title": "meshkit-chaos: overview",
        "description": "Which scenarios fail, since when, and how recovery times change. Green requires a recent pass.",
        "tags": ["chaos", "meshkit-chaos"],
        "timezone": "utc",
        "editable": True,
        "schemaVersion": 39,
        "time": {"from": "now-30d", "to": "now"},
        "refresh": "5m",
        "templating": {
            "list": [
                _datasource_variable("prometheus", "prometheus"),
                _datasource_variable("postgres", "grafana-postgresql-datasource"),
            ]
        },
        "annotations": {"list": [_invocation_annotations()]},
        "panels": _lay_out_panels(_current_state_panels(), _history_panels()),
    }


def _datasource_variable(name: str, kind: str) -> dict[str, Any]:
    """Build a Grafana template variable that lets the user choose a data source of the given kind."""
    return {"name": name, "type": "datasource", "query": kind, "label": name.capitalize(), "current": {}, "hide": 0}


def _invocation_annotations() -> dict[str, Any]:
    """Build the Grafana annotation query that marks each invocation, from its start to the end of its last run."""
    return {
        "name": "Invocations",
        "datasource": _POSTGRES,
        "enable": True,
        "iconColor": "purple",
        "target": {"rawQuery": True, "rawSql": _INVOCATIONS_SQL, "format": "table"},
        "mappings": {
            "time": {"source": "field", "value": "time"},
            "timeEnd": {"source": "field", "value": "timeend"},
            "text": {"source": "field", "value": "text"},
            "tags": {"source": "field", "value": "tags"},
        },
    }


def _current_state_panels() -> list[_Panel]:
    """Build the Grafana panels that show the current state, from Prometheus."""
    return [
        _stat_panel("Scenarios blocking the release", "max(meshkit_chaos_release_blocking_scenarios)", width=5, bad_from=1),
        _stat_panel(
            "Failing, missing or inconclusive",
            'sum(meshkit_chaos_scenario_verdict{verdict!="pass"})',
            width=5,
            bad_from=1,
        ),
        _stat_panel(
            "Environments left dirty or unknown",
            'sum(meshkit_chaos_environment_state{state=~"dirty|unknown"})',
            width=5,
            bad_from=1,
        ),
        _stat_panel("Missed nightly runs", "max(meshkit_chaos_nights_missed)", width=4, bad_from=1),
        _stat_panel(
            "Time since the newest run",
            "time() - max(meshkit_chaos_newest_invocation_timestamp_seconds)",
            width=5,
            bad_from=36 * 3600,
            unit="s",
        ),
        _table_panel(
            "Current scenario verdicts",
            "meshkit_chaos_scenario_verdict == 1",
            width=12,
        ),
        _table_panel("Modules of the newest release", "meshkit_chaos_module_standing == 1", width=12),
        _time_series_panel(
            "Recovery time as a share of its limit",
            "(" + _UPPER_BOUND_QUERY + ") / on (scenario, objective) " + _LIMIT_QUERY,
            width=12,
            unit="percentunit",
        ),
        _time_series_panel(
            "Time since the last pass", "time() - meshkit_chaos_scenario_last_pass_timestamp_seconds", width=12, unit="s"
        ),
    ]


_UPPER_BOUND_QUERY: Final = 'sum by (scenario, objective) (meshkit_chaos_objective_seconds{bound="hi"})'
_LIMIT_QUERY: Final = "sum by (scenario, objective) (meshkit_chaos_objective_limit_seconds)"


def _history_panels() -> list[_Panel]:
    """Build the Grafana panels that show past results, from the history in PostgreSQL."""
    return [
        _sql_panel("Recovery times (upper bound)", "timeseries", _TIMES_SQL, width=14, unit="s"),
        _sql_panel("Results per day", "timeseries", _VERDICTS_SQL, width=10, unit="short", bars=True),
        _sql_panel("Results that did not pass", "table", _FAILED_SQL, width=24),
    ]


def _lay_out_panels(*groups: Sequence[_Panel]) -> list[_Panel]:
    """Assign ids and grid positions to the panels, filling rows from left to right."""
    placed: list[_Panel] = []
    left = top = bottom = 0
    for number, panel in enumerate((panel for panels in groups for panel in panels), start=1):
        width, height = panel["gridPos"]["w"], panel["gridPos"]["h"]
        if left + width > _GRID_WIDTH:
            left, top = 0, bottom
        placed.append({**panel, "id": number, "gridPos": {"x": left, "y": top, "w": width, "h": height}})
        left, bottom = left + width, max(bottom, top + height)
    return placed


def _build_panel(title: str, kind: str, *, width: int, height: int, source: dict[str, str], targets: list[_Panel]) -> _Panel:
    """Build the fields that all Grafana panels share."""
    size = {"w": width, "h": height}
    return {"title": title, "type": kind, "datasource": source, "gridPos": size, "targets": targets, "fieldConfig": {}}


def _prometheus_target(expression: str, **options: Any) -> _Panel:
    """Build a Grafana query target for a PromQL expression."""
    return {"refId": "A", "datasource": _PROMETHEUS, "expr": expression, **options}


def _stat_panel(title: str, expression: str, *, width: int, bad_from: float, unit: str = "short") -> _Panel:
    """Build a Grafana panel with one number, which is red from ``bad_from`` upwards or when there is no data."""
    steps = [{"color": "green", "value": None}, {"color": "red", "value": bad_from}]
    no_data = [{"type": "special", "options": {"match": "null", "result": {"text": "no data", "color": "red"}}}]
    panel = _build_panel(
        title, "stat", width=width, height=4, source=_PROMETHEUS, targets=[_prometheus_target(expression, instant=True)]
    )
    defaults = {"unit": unit, "noValue": "no data", "mappings": no_data, "thresholds": {"mode": "absolute", "steps": steps}}
    return {**panel, "fieldConfig": {"defaults": defaults, "overrides": []}, "options": {"colorMode": "background"}}


def _table_panel(title: str, expression: str, *, width: int) -> _Panel:
    """Build a Grafana table panel that lists the labels of an instant PromQL query."""
    hidden = {"Time": True, "Value": True, "__name__": True, "instance": True, "job": True}
    panel = _build_panel(
        title,
        "table",
        width=width,
        height=9,
        source=_PROMETHEUS,
        targets=[_prometheus_target(expression, instant=True, format="table")],
    )
    return {**panel, "transformations": [{"id": "organize", "options": {"excludeByName": hidden}}]}


def _time_series_panel(title: str, expression: str, *, width: int, unit: str) -> _Panel:
    """Build a Grafana time series panel for a PromQL expression."""
    panel = _build_panel(
        title, "timeseries", width=width, height=9, source=_PROMETHEUS, targets=[_prometheus_target(expression)]
    )
    return {**panel, "fieldConfig": {"defaults": {"unit": unit, "noValue": "no data"}, "overrides": []}}


def _sql_panel(title: str, kind: str, query: str, *, width: int, unit: str = "", bars: bool = False) -> _Panel:
    """Build a Grafana table or time series panel for a SQL query on the history."""
    shape = "time_series" if kind == "timeseries" else "table"
    target = {"refId": "A", "datasource": _POSTGRES, "rawQuery": True, "rawSql": query, "format": shape}
    panel = _build_panel(title, kind, width=width, height=10, source=_POSTGRES, targets=[target])
    style = {"drawStyle": "bars", "stacking": {"mode": "normal"}} if bars else {"drawStyle": "points", "pointSize": 7}
    defaults = {"noValue": "no data", **({"unit": unit} if unit else {}), **({"custom": style} if kind == "timeseries" else {})}
    return {**panel, "fieldConfig": {"defaults": defaults, "overrides": []}}
