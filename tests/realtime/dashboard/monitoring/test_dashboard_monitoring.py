"""Tests of the Grafana dashboard and the alert rules against a real Prometheus and a real PostgreSQL."""

import contextlib
import re
import shutil
import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import httpx2
import pytest
import sqlalchemy as sa

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.dashboard.monitoring.grafana import build_grafana_dashboard, render_alert_rules
from meshkit_chaos.history.opening import open_history_at
from tests.support.dashboard.dashboard_server import serve_history
from tests.support.dashboard.status_feeds import HOSTILE, NIGHTLY_POLICY, make_status_feeds
from tests.support.history.history_builder import START, TWO_SCENARIOS, evidence_of, make_variant, write_results_dir
from tests.support.history.postgres_server import create_database

pytestmark = pytest.mark.skipif(shutil.which("promtool") is None, reason="apt-get install prometheus: a real one is asked")


@contextlib.contextmanager
def run_prometheus(target: str, folder: Path) -> Iterator[str]:
    """Run a Prometheus that scrapes ``target`` and loads our alert rules, and yield its URL."""
    (folder / "rules.yaml").write_text(render_alert_rules(), encoding="utf-8")
    (folder / "prometheus.yml").write_text(
        "global: {scrape_interval: 1s, evaluation_interval: 1s}\nrule_files: [rules.yaml]\n"
        f"scrape_configs: [{{job_name: chaos, static_configs: [{{targets: ['{target}']}}]}}]\n",
        encoding="utf-8",
    )
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    process = subprocess.Popen(
        ["prometheus", f"--config.file={folder / 'prometheus.yml'}", f"--storage.tsdb.path={folder / 'data'}",
         f"--web.listen-address=127.0.0.1:{port}"],
        stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
    )  # fmt: skip
    try:
        yield f"http://127.0.0.1:{port}"
    finally:
        process.kill()
        process.wait(20)


def query_prometheus(url: str, path: str, **fields: str) -> Any:
    return httpx2.get(f"{url}/api/v1/{path}", params=fields, timeout=300, trust_env=False).raise_for_status().json()["data"]


def firing_alerts(url: str) -> set[str]:
    return {alert["labels"]["alertname"] for alert in query_prometheus(url, "alerts")["alerts"] if alert["state"] == "firing"}


def poll_until(check: Callable[[], None], *, seconds: float = 120) -> None:
    """Repeat a check until it passes. Prometheus needs time to start, and a scrape can time out on a busy machine."""
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        with contextlib.suppress(httpx2.HTTPError, AssertionError):
            return check()
        time.sleep(0.3)
    return check()


def test_no_panel_is_empty(tmp_path: Path) -> None:
    """Every panel and annotation query returns data.

    The alerts for stopped runs fire, and the dirty environment alert does not.
    """
    (tmp_path / "chaos-gate.yaml").write_bytes(NIGHTLY_POLICY)
    with (
        create_database() as place,
        open_history_at(place, ManualClock(wall_ns=START), artifacts=str(tmp_path / "artifacts")) as held,
    ):
        for number in range(3):
            held.add(write_results_dir(make_variant(evidence_of(TWO_SCENARIOS), number * 90_000), tmp_path / f"out{number}"))
        empty = [text for text in sql_queries() if not run_grafana_sql(place, text)]
        assert empty == []
        with (
            serve_history(held, policy=tmp_path / "chaos-gate.yaml") as client,
            run_prometheus(f"127.0.0.1:{client.port}", tmp_path) as url,
        ):

            def check() -> None:
                assert [text for text in prometheus_queries() if not query_prometheus(url, "query", query=text)["result"]] == []
                firing = firing_alerts(url)
                assert {"ChaosRunsStopped", "ChaosNightMissed"} <= firing
                assert firing.isdisjoint({"ChaosEnvironmentDirty", "ChaosMetricsMissing"})

            poll_until(check)


def prometheus_queries() -> list[str]:
    return [target["expr"] for panel in build_grafana_dashboard()["panels"] for target in panel["targets"] if "expr" in target]


def sql_queries() -> list[str]:
    found = [
        target["rawSql"] for panel in build_grafana_dashboard()["panels"] for target in panel["targets"] if "rawSql" in target
    ]
    return [*found, *(one["target"]["rawSql"] for one in build_grafana_dashboard()["annotations"]["list"])]


def run_grafana_sql(place: str, text: str) -> list[Any]:
    """Run a panel's SQL query, expanding its one macro as the Grafana documentation describes."""
    since, until_ = START - 10**15, START + 10**15
    query = re.sub(r"\$__unixEpochNanoFilter\(([^)]+)\)", rf"\1 >= {since} AND \1 <= {until_}", text)
    assert "$" not in query
    engine = sa.create_engine(place.replace("postgresql:", "postgresql+psycopg:"))
    with engine.connect() as connection:
        found = list(connection.execute(sa.text(query)))
    engine.dispose()
    return found


@pytest.mark.parametrize("hostile", [False, True])
def test_promtool_reads_our_metrics(hostile: bool) -> None:
    """promtool finds no errors or lint warnings in the metrics, whatever the scenario names are."""
    from tests.support.gate.gate_builders import make_history, make_result  # noqa: PLC0415  # only here

    name = HOSTILE + '\n"\\' if hostile else "leader-killed"
    held = make_history(make_result("fail", scenario=name, modules=(name,), subject={"version": name}, environment="dirty"))
    checked = subprocess.run(
        ["promtool", "check", "metrics"],
        input=make_status_feeds(held, nightly=True).metrics().encode(),
        capture_output=True,
        check=False,
    )
    assert (checked.returncode, checked.stdout, checked.stderr) == (0, b"", b"")


ALERTS_TEST = """
rule_files: [rules.yaml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - {series: 'meshkit_chaos_build_info', values: '1x60'}
      - {series: 'meshkit_chaos_night_overdue', values: '0x10 1x50'}
      - {series: 'meshkit_chaos_environment_state{environment_class="lab", state="dirty"}', values: '0x10 1x50'}
      - {series: 'meshkit_chaos_environment_state{environment_class="lab", state="clean"}', values: '1x10 0x50'}
      - {series: 'meshkit_chaos_newest_invocation_timestamp_seconds', values: '0x60'}
    alert_rule_test:
      - {eval_time: 5m, alertname: ChaosNightMissed, exp_alerts: []}
      - {eval_time: 5m, alertname: ChaosEnvironmentDirty, exp_alerts: []}
      - {eval_time: 5m, alertname: ChaosRunsStopped, exp_alerts: []}
      - {eval_time: 5m, alertname: ChaosMetricsMissing, exp_alerts: []}
      - eval_time: 20m
        alertname: ChaosNightMissed
        exp_alerts: [{exp_labels: {severity: warning}, exp_annotations: {summary: "SUMMARY_NIGHT", description: "WHAT_NIGHT"}}]
      - eval_time: 20m
        alertname: ChaosEnvironmentDirty
        exp_alerts:
          - exp_labels: {severity: critical, environment_class: lab, state: dirty}
            exp_annotations: {summary: "A chaos run left lab dirty", description: "WHAT_DIRTY"}
  - interval: 1m
    input_series: [{series: 'meshkit_chaos_build_info', values: '1x60'}]
    alert_rule_test:
      - eval_time: 5m
        alertname: ChaosRunsStopped
        exp_alerts: [{exp_labels: {severity: warning}, exp_annotations: {summary: "SUMMARY_RUNS", description: "WHAT_RUNS"}}]
  - interval: 1m
    input_series: []
    alert_rule_test:
      - {eval_time: 10m, alertname: ChaosMetricsMissing, exp_alerts: []}
      - eval_time: 16m
        alertname: ChaosMetricsMissing
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: "SUMMARY_METRICS", description: "WHAT_METRICS"}
"""


def test_alerts_fire_when_they_should(tmp_path: Path) -> None:
    """Alerts fire for a missed nightly run, a dirty environment, no runs and no metrics, and not otherwise."""
    text = ALERTS_TEST
    for word, name in (("NIGHT", "ChaosNightMissed"), ("RUNS", "ChaosRunsStopped"), ("METRICS", "ChaosMetricsMissing"),
                       ("DIRTY", "ChaosEnvironmentDirty")):  # fmt: skip
        rule = render_alert_rules().partition(f"alert: {name}\n")[2]
        summary, what = re.findall(r'summary: "(.*?)", description: "(.*?)"}', rule)[0]
        text = text.replace(f"SUMMARY_{word}", summary).replace(f"WHAT_{word}", what)
    (tmp_path / "rules.yaml").write_text(render_alert_rules(), encoding="utf-8")
    (tmp_path / "test.yaml").write_text(text, encoding="utf-8")
    for command in (["check", "rules", "rules.yaml"], ["test", "rules", "test.yaml"]):
        done = subprocess.run(["promtool", *command], cwd=tmp_path, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
