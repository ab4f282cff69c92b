"""Alerts from rule files, and queries that are too slow for a run, with the real engine in virtual time."""

import json
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest
from msgspec import structs

from meshkit_chaos.verdict.evaluation import judge
from meshkit_chaos.verdict.journal.reader import read_record
from tests.support.run.in_process_cli import command

ENVIRONMENT = """version: 1
name: lab
kind: simulated
members: {count: 3, name: "node-${index}"}
metrics: {url: "http://${member.host}:2379/metrics", job: etcd}
"""
SCENARIOS = """version: 1
environment: lab.yaml
indicators:
  all-up: {promql: sum(up), good: "== 3"}
  watched: INDICATOR
scenarios:
  - id: killed
    title: The alert does not fire
    steady_state: {for: BASELINE, indicators: [all-up]}
    steps: [{fault: kill, target: {names: [node-1]}, hold: HOLD}]
    objectives: [{stay: watched, during: PHASE}]
"""
RULES = """groups:
  - name: members
    rules:
      - record: instance:up
        expr: max by (instance) (up)
      - alert: MemberDown
        expr: instance:up == 0  # not in "instance:up"
        for: 10s
        labels: {severity: page}
        annotations: {summary: "{{ $labels.instance }} is down"}
"""
RESOURCE = "kind: Service\n---\nkind: PrometheusRule\nspec:\n" + "".join(f"  {line}\n" for line in RULES.splitlines())
MEMBER_DOWN = "{rules: rules.yaml, alert: MemberDown}"
SILENT = "hold, pending: allowed"
CHAIN = "".join(f"      - {{record: 'c:{number}', expr: 'c:{number + 1}'}}\n" for number in range(1200))
WARNING = "      - {alert: MemberDown, expr: up == 0, for: 1d, labels: {severity: warning}}\n"


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    Path("lab.yaml").write_text(ENVIRONMENT)


def write(indicator, *, rules=RULES, hold="5s", baseline="2s", phase="hold"):
    Path("rules.yaml").write_bytes(rules if isinstance(rules, bytes) else rules.encode())
    text = SCENARIOS.replace("INDICATOR", indicator).replace("HOLD", hold).replace("BASELINE", baseline)
    Path("chaos-scenarios.yaml").write_text(text.replace("PHASE", phase))


def run_verdict(*options):
    ended = command("run", "--out=out", "--seed=1", "--retries=0", *options)
    return ended.code, json.loads(Path("out/runs/killed/001/verdict.json").read_text())


@pytest.mark.parametrize("rules", [RULES, RESOURCE, RULES.replace("\n", "\r\n").encode("utf-8-sig"), RULES.encode("utf-16")])
def test_an_outage_shorter_than_the_for_clause_passes(rules):
    """The file can be a resource, and can be saved as on Windows."""
    write(MEMBER_DOWN, rules=rules, phase=SILENT)
    assert run_verdict()[0] == 0


def test_an_alert_that_is_pending_when_the_fault_ends_is_inconclusive():
    """Lint warns about it. A run of a release without this rule keeps its pass."""
    write(MEMBER_DOWN)
    linted = command("lint", "chaos-scenarios.yaml")
    assert (linted.code, "MC105" in linted.out + linted.err, run_verdict()[0]) == (0, True, 2)
    record = read_record(Path("out/runs/killed/001"))
    first = record.entries[0]
    older = structs.replace(first.event, plan=structs.replace(first.event.plan, alerts_need_a_chance=False))
    assert judge(replace(record, entries=(structs.replace(first, event=older), *record.entries[1:]))).verdict == "pass"


@pytest.mark.parametrize(("files", "code"), [("rules.yaml", 2), ("[rules.yaml, recording.yaml]", 1)])
def test_a_recorded_series_needs_its_rule_file(files, code):
    """Without the file, `missing: skip` would keep the alert silent for ever, and lint warns."""
    Path("recording.yaml").write_text("groups: [{name: r, rules: [{record: 'job:down', expr: sum(1 - up)}]}]")
    rules = "groups: [{name: a, rules: [{alert: Down, expr: 'job:down > 0 and sum(up) > 0'}]}]"
    write(f"{{rules: {files}, alert: Down, missing: skip}}", rules=rules)
    linted = command("lint", "chaos-scenarios.yaml")
    assert ("MC104" in linted.out + linted.err, run_verdict()[0]) == (code == 2, code)


MODERN = """groups:
  - name: first
    query_offset: 0s
    labels:
    rules:
      - record: member.up:max
        expr: max by (instance) (up)
        metadata: {type: gauge}
      - &base {alert: Other, expr: up < 0, for: 1h, keep_firing_for: ~, labels: &common {team.name: a, severity: page}}
      - <<: [{for: 2s}, *base]
        alert: MemberDown
        expr: '{"member.up:max"} == 0'
        labels: {<<: *common, severity: ticket}
  - name: second
    rules: [{alert: MemberDown, expr: up < 0, labels: {<<: *common, severity: ticket}}]
"""


@pytest.mark.parametrize(("group", "code"), [("first", 1), ("second", 0)])
def test_rule_files_are_read_as_prometheus_3_reads_them(group, code):
    """They can have merge keys, nulls, metadata and quoted names. `group` selects among alerts with equal labels."""
    write(f"{{rules: rules.yaml, alert: MemberDown, group: {group}, labels: {{team.name: a, severity: ticket}}}}", rules=MODERN)
    assert run_verdict()[0] == code


@pytest.mark.parametrize(
    ("indicator", "hold", "code"),
    [
        (MEMBER_DOWN, "12s", 1),
        ("{rules: rules.yaml, alert: MemberDown, for: 2s}", "5s", 1),
        ("{alert: up == 0, for: 10s}", "5s", 2),
        ("{alert: 'sum(min_over_time(up[15s])) < 3', for: 10s}", "5s", 1),
        ("{alert: 'sum(min_over_time(up[10m])) < 3', for: 5m}", "5s", 2),
    ],
)
def test_for_decides_whether_the_alert_fires(indicator, hold, code):
    """The run waits for an alert that is pending at its end, and does not pass if that takes too long."""
    write(indicator, hold=hold)
    assert run_verdict()[0] == code


@pytest.mark.parametrize(
    ("indicator", "baseline", "hold", "reason"),
    [
        ("{alert: 'min_over_time((sum(up) or vector(3))[5m:1m]) < 1'}", "2s", "5s", "the baseline was shorter"),
        ("{alert: 'min_over_time(sum(up)[1m:8s]) < 1'}", "9s", "5s", "a fault was shorter"),
        ("{alert: 'sum(up offset 8s) < 3'}", "9s", "5s", "a fault was shorter"),
        ("{alert: 'min_over_time(sum(up)[1m:4s]) < 1'}", "5s", "5s", ""),
        ("{alert: 'max_over_time(up[1m]) == 0'}", "2s", "5s", ""),
        ("{alert: 'sum(max_over_time(etcd_server_leader_changes_seen_total[1m])) > 100'}", "2s", "5s", ""),
    ],
)
def test_a_query_that_could_not_have_seen_the_fault_does_not_pass(indicator, baseline, hold, reason):
    """Steps and offsets must fit into the baseline and the fault. A long range passes if the system has recovered."""
    write(indicator, baseline=baseline, hold=hold)
    code, verdict = run_verdict()
    assert (code, reason in json.dumps(verdict)) == (2 if reason else 0, True), verdict["findings"]


@pytest.mark.parametrize(
    ("indicator", "rules", "message"),
    [
        ("{rules: nope.yaml, alert: MemberDown}", RULES, "cannot be read"),
        ("{rules: rules.yaml, alert: MemberDwon}", RULES, "MemberDown"),
        (MEMBER_DOWN, RULES + WARNING, '`labels: {"severity":"warning"}`'),
        (MEMBER_DOWN, RULES.replace("max by (instance) (up)", "instance:up"), "depends on itself"),
        (MEMBER_DOWN, RULES.replace("10s", "soon"), "'soon' is not a duration"),
        (MEMBER_DOWN, "version: 1\n", "no `groups`"),
        (MEMBER_DOWN, "groups: [{rules: [{alert: X}]}]", "`expr`"),
        (MEMBER_DOWN, "[" * 100 + "]" * 100, "nests deeper"),
        (MEMBER_DOWN, "[" * 100_000, "rules.yaml"),
        (MEMBER_DOWN, "a: {{ .Values.x }}: [", "rules.yaml"),
        (MEMBER_DOWN, RULES.replace("instance:up", "instance_up"), "put a colon"),
        (MEMBER_DOWN, RULES.replace("instance:up == 0", "max({__name__=~'instance:.*'}) == 0"), "selects instance:up"),
        (MEMBER_DOWN, RULES.replace("== 0", "== 0 unless on() ALERTS"), "selects ALERTS"),
        (MEMBER_DOWN, RULES.replace("    rules:", "    limit: 1\n    rules:"), "`limit`"),
        (MEMBER_DOWN, RULES.replace("for: 10s", "For: 10s"), "unknown field `For`"),
        (MEMBER_DOWN, RULES.replace("page", "'{{ $value }}'"), "restarts `for`"),
        ("{promql: sum(up), good: '> 0', for: 1m}", RULES, "`for` needs `alert`"),
        (MEMBER_DOWN, RULES.replace("instance:up == 0", "c:0 == 0") + CHAIN, "in a chain"),
        (MEMBER_DOWN, MODERN, '`group: "second"`'),
        (MEMBER_DOWN, "groups: [{<<: text}]", "must merge mappings"),
        (MEMBER_DOWN, "groups:\n  - a: b: c\n", "rules.yaml: line 2, column 9"),
    ],
    ids=range(21),
)
def test_lint_names_what_is_wrong_with_a_rule(indicator, rules, message):
    """Each mistake gives one error."""
    write(indicator, rules=rules)
    ended = command("lint", "chaos-scenarios.yaml")
    assert (ended.code, message in ended.out + ended.err, (ended.out + ended.err).count("error:")) == (4, True, 1), ended


def test_labels_select_one_of_several_rules():
    """Rule files often have a warning and a page of one name."""
    write(
        "{rules: rules.yaml, alert: MemberDown, labels: {severity: warning}}", rules=RULES + WARNING, hold="12s", phase=SILENT
    )
    assert run_verdict()[0] == 0


def test_the_gate_reads_the_rule_of_the_protected_branch():
    """A branch that lengthens `for` in the rule file does not release with its own, weaker alert."""

    def commit():
        subprocess.run(["git", "add", "*.yaml"], check=True)
        subprocess.run(["git", "-c", "user.name=A", "-c", "user.email=a@example.org", "commit", "-qm", "Change"], check=True)
        return subprocess.run(["git", "rev-parse", "HEAD"], check=True, capture_output=True, text=True).stdout.strip()

    subprocess.run(["git", "init", "-qb", "main"], check=True)
    assert command("init", "--simulated").code == 0
    write(MEMBER_DOWN, hold="12s", phase=SILENT)
    commit()
    subprocess.run(["git", "checkout", "-qb", "weaker"], check=True)
    write(MEMBER_DOWN, hold="12s", rules=RULES.replace("10s", "1m"), phase=SILENT)
    subject = f"--subject=commit={commit()}"
    assert run_verdict(subject, "--subject=branch=weaker")[0] == command("history", "import", "out").code == 0
    blocked = command("gate", "check", subject, "--policy-ref=main", "--history=chaos-history")
    assert (blocked.code != 0, "less strict" in blocked.out) == (True, True), blocked
    assert command("run", "--out=again", "--build=HEAD", "--policy-ref=main").code == 1
