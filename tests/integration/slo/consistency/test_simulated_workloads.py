"""Tests of invariants and workloads in virtual time: verdicts, reports, the export, lint, the history and the gate."""

import asyncio
import json
import re
import shutil
from dataclasses import replace
from itertools import count
from pathlib import Path
from random import Random
from types import SimpleNamespace

import pytest
import yaml

from meshkit_chaos.environments.kinds.simulated.scripted import ScriptedEnvironment
from meshkit_chaos.environments.kinds.simulated.workload_store import SimulatedClient, WorkloadStore
from meshkit_chaos.environments.sampling.prober import Prober
from meshkit_chaos.history.model import ResultQuery
from meshkit_chaos.history.opening import open_history
from meshkit_chaos.report.charts.axes import TimeAxis
from meshkit_chaos.report.charts.timeline import draw_timeline
from meshkit_chaos.report.console import _describe_other_objectives
from meshkit_chaos.report.html.views import _summarise_untimed_finding
from meshkit_chaos.run.workloads.operations import OperationChooser
from meshkit_chaos.scenario.loading import load_scenarios
from meshkit_chaos.scenario.to_yaml import scenario_to_yaml
from meshkit_chaos.slo import CheckResult
from meshkit_chaos.slo.consistency.edn import parse_edn
from meshkit_chaos.slo.workload import UNREADABLE_VALUE, Reply, Workload
from tests.support.run.in_process_cli import command
from tests.support.slo.consistency.workload_runs import OPERATIONS, make_workload, project, simulate, write_scenarios

__all__ = ["project"]  # fixtures

REQUEST = {"address": "${member.host}:1", "send": "${key} ${value}", "expect": "ok", "until": "\n"}
READ = {"tcp": REQUEST | {"send": "${key}"}, "value": {"pattern": "([0-9]+)"}}


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("world", "tolerate", "verdict"),
    [
        ("", "0s", "pass"),
        ("two leaders: {from: 2s, for: 250ms}", "0s", "fail"),
        ("two leaders: {after: revert, from: 0s, for: 250ms}", "0s", "fail"),
        ("two leaders: {from: 19s, for: 250ms}", "0s", "fail"),
        ("two leaders: {from: 2s, for: 250ms}", "1s", "pass"),
        ("two leaders: {from: 2s, for: 2s}", "1s", "fail"),
        ("scrapes fail: {from: 8s, for: 250ms}", "0s", "pass"),
        ("scrapes fail: {from: 8s, for: 2s}", "0s", "inconclusive"),
        ("metrics vanish: {from: 15s}", "0s", "inconclusive"),
    ],
)
def test_always_covers_every_phase(world, tolerate, verdict):
    """One bad sample anywhere fails the invariant, and a long gap in the samples is no pass."""
    write_scenarios({"always": "at-most-one", "tolerate": tolerate})
    assert simulate(world)["always-at-most-one"].verdict == verdict


def test_a_scenario_can_replace_or_drop_an_invariant():
    """An objective with the same id replaces the shared one, and the scenario's own list replaces all of them."""
    write_scenarios({"always": "at-most-one"}, objectives=[{"always": "at-most-one", "tolerate": "3s"}])
    (scenario,) = load_scenarios(Path("chaos-scenarios.yaml").read_bytes(), path="a").value.scenarios
    assert [str(objective.tolerate) for objective in scenario.objectives] == ["3s"]
    write_scenarios({"always": "at-most-one"}, invariants=[])
    assert "always-at-most-one" not in simulate("")


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("kind", "world", "anomalies"),
    [
        *((kind, "", set()) for kind in OPERATIONS),
        *((kind, "writes are lost: {from: 3s, for: 1s}", {"lost"}) for kind in ("set", "queue", "log", "stream")),
        ("register", "reads are stale: {from: 3s, for: 1s}", {"not-linearizable"}),
        ("register", "writes are lost: {from: 3s, for: 1s}", {"not-linearizable"}),
        ("lock", "two leaders: {from: 3s, for: 1s}", {"two-holders"}),
        ("claims", "two leaders: {from: 3s, for: 1s}", {"two-holders"}),
        *((kind, "token repeats: true", {"token-not-increased"}) for kind in ("lock", "claims")),
    ],
)
def test_planted_anomalies_are_found_and_exported(kind, world, anomalies):
    """Each model finds exactly what was planted, and ``check-history`` gives the exported history the same verdict."""
    workload = make_workload(kind)
    write_scenarios({"consistent": "data"}, workload=workload)
    finding = simulate(world)["consistent-data"]
    assert (set(finding.history.anomalies), finding.verdict) == (anomalies, "fail" if anomalies else "pass")
    assert bool(finding.history.witness) == bool(anomalies)
    assert any(operation.wrong for operation in finding.history.witness) == bool(anomalies)
    for form in ("json", "edn"):
        Path("history").write_text(command("export-history", "run", "--format", form).out)
        assert command("check-history", "history", "--model", workload["model"]).code == bool(anomalies)


def test_a_stale_read_is_named_and_marked():
    """The sentence names the member and both values, and only that read is drawn as wrong."""
    write_scenarios({"consistent": "data"}, workload=make_workload("register"))
    finding = simulate("reads are stale: {from: 3s, for: 1s}")["consistent-data"]
    (wrong,) = (operation for operation in finding.history.witness if operation.wrong)
    member, value = re.fullmatch(r"client \d+ at (\S+): read (\S+), WRONG", wrong.description).groups()
    assert f"{member} returned {value} after " in finding.sentence
    axis = TimeAxis(start=wrong.start - 10**9, end=wrong.end + 10**9, zero=wrong.start)
    drawn = draw_timeline((), windows=(), axis=axis, roles_by_node={}, witness=finding.history.witness)
    assert (drawn.count("mark fail"), drawn.count("mark context")) == (1, len(finding.history.witness) - 1)


def test_an_edn_export_has_the_faults_and_follows_jepsen():
    """The fault's events are in time order among the operations, and no process goes on after an unknown outcome."""
    write_scenarios({"consistent": "data"}, workload=make_workload("register"))
    simulate("")
    events = list(map(parse_edn, command("export-history", "run", "--format", "edn").out.splitlines()))
    faults = [event for event in events if event["process"] == "nemesis"]
    assert [event["f"] for event in faults] == ["start", "start", "stop", "stop"]
    assert all(event["value"]["fault"] and event["value"]["members"] for event in faults)
    assert [event["time"] for event in events] == sorted(event["time"] for event in events)
    assert [event["index"] for event in events] == list(range(len(events)))


@pytest.mark.parametrize(("lose", "verdict"), [("3s", "pass"), ("1s", "fail")])
def test_a_loss_can_be_allowed(lose, verdict, golden):
    """The loss is reported either way, with its time relative to the fault."""
    write_scenarios({"consistent": "data", "lose": lose}, workload=make_workload("set"))
    finding = simulate("writes are lost: {from: 3s, for: 2s}")["consistent-data"]
    assert (finding.verdict, round(finding.history.lost_for / 1e9)) == (verdict, 2)
    assert finding.sentence == golden
    assert "acknowledged writes were lost" in " ".join(command("judge", "run").out.split())


@pytest.mark.sample(2)
@pytest.mark.parametrize("lose", [{}, {"lose": "100ms"}])
@pytest.mark.parametrize(
    ("dropped", "caveat"),
    [(range(40), "older data may be lost too"), (range(200, 10**6), "the loss may continue"), (range(50, 90), "")],
)
def test_an_open_ended_loss_has_no_period_that_an_override_could_accept(monkeypatch, dropped, caveat, lose):
    """Its period would only show how long the run was."""
    apply, writes = WorkloadStore.apply, count()

    def drop_some(store, model, member, request, behaviour):
        is_dropped = request.f == "add" and next(writes) in dropped
        return Reply("ok") if is_dropped else apply(store, model, member, request, behaviour)

    monkeypatch.setattr(WorkloadStore, "apply", drop_some)
    write_scenarios({"consistent": "data"} | lose, workload=make_workload("set"))
    finding = simulate("")["consistent-data"]
    assert (finding.verdict, finding.history.lost_for is None) == ("fail", bool(caveat))
    assert finding.sentence.endswith(caveat)


def test_the_summary_of_a_pass_shows_an_allowed_loss(monkeypatch):
    """The job summary is all that most people read of a run that passed."""
    apply, writes = WorkloadStore.apply, count()

    def drop_one(store, model, member, request, behaviour):
        return Reply("ok") if request.f == "add" and next(writes) == 50 else apply(store, model, member, request, behaviour)

    monkeypatch.setattr(WorkloadStore, "apply", drop_one)
    write_scenarios({"consistent": "data", "lose": "2s"}, workload=make_workload("set"))
    assert command("run", "--out", "out").code == 0
    assert re.search(r"1 of [\d,]+ acknowledged writes w", Path("out/summary.md").read_text())


def test_the_dashboard_does_not_show_a_loss_as_a_slow_recovery(monkeypatch):
    """The history stores the period of a loss like a recovery time."""
    apply, writes = WorkloadStore.apply, count()

    def drop_some(store, model, member, request, behaviour):
        is_dropped = request.f == "add" and 50 <= next(writes) < 90
        return Reply("ok") if is_dropped else apply(store, model, member, request, behaviour)

    monkeypatch.setattr(WorkloadStore, "apply", drop_some)
    write_scenarios({"consistent": "data"}, workload=make_workload("set"))
    assert command("run", "--out=out", "--subject=branch=main").code == 1
    assert (command("history", "import", "out").code, command("dashboard", "export", "site").code) == (0, 0)
    assert "consistent-data lost the writes of" in Path("site/grid.html").read_text()
    assert "no time" in Path("site/index.html").read_text()


def test_a_workload_runs_without_a_fault():
    """A scenario that only waits needs no steady state, and no indicator."""
    write_scenarios(workload=make_workload("set"), steps=[{"wait": "2s"}], objectives=[{"consistent": "data"}])
    file = yaml.safe_load(Path("chaos-scenarios.yaml").read_text())
    Path("chaos-scenarios.yaml").write_text(
        yaml.safe_dump({key: file[key] for key in file.keys() - {"defaults", "indicators"}})
    )
    assert command("run", "--out", "out").code == 0


def test_no_final_read_is_no_pass():
    """A system that never recovers cannot be read, so its writes are neither kept nor lost."""
    write_scenarios({"consistent": "data"}, workload=make_workload("set"))
    finding = simulate("leader back after: never, out of order: {from: 0s}")["consistent-data"]
    assert (finding.verdict, finding.history.anomalies, finding.history.lost_for) == ("inconclusive", {}, None)
    assert "there is no leader" in finding.hint


@pytest.mark.sample(2)
@pytest.mark.parametrize("indicator", [{"good": ">= 0.9"}, {"measure": "latency", "good": "< 0.1"}])
def test_a_workloads_indicator_measures_the_recovery(indicator):
    """The interval contains the true time of 2 s, and the scenario survives being written back as YAML."""
    objectives = [{"converge": "served", "within": "5s"}]
    write_scenarios(
        workload=make_workload("set"), indicators={"served": {"workload": "data"} | indicator}, objectives=objectives
    )
    finding = simulate("leader back after: 2s")["converge-served"]
    assert finding.verdict == "pass"
    assert finding.measured.lo <= 2e9 <= finding.measured.hi < 3e9
    (scenario,) = load_scenarios(Path("chaos-scenarios.yaml").read_bytes(), path="a").value.scenarios
    assert load_scenarios(scenario_to_yaml(scenario, environment=None).encode(), path="b").value.scenarios == (scenario,)


def test_a_damaged_history_is_invalid_and_shows_no_anomaly():
    """With a block missing, the values that it added would look as if nobody had written them."""
    write_scenarios({"consistent": "data"}, workload=make_workload("set"))
    assert command("run", "--out", "out").code == 0
    (journal,) = Path("out").rglob("journal.jsonl")
    events = [json.loads(line)["event"] for line in journal.read_text().splitlines()]
    (journal.parent / "samples" / next(one["block"] for one in events if one["kind"] == "operations.flushed")).unlink()
    verdict = json.loads(command("judge", journal.parent, "--format", "json").out)
    assert (verdict["verdict"], "fail" in {one["verdict"] for one in verdict["findings"]}) == ("invalid", False)
    assert command("export-history", "out").code != 0


def test_the_history_stores_the_amount_lost_and_verifies():
    """The amount is stored like a recovery time, and the stored run gets the same verdict again."""
    write_scenarios({"consistent": "data", "lose": "2s"}, workload=make_workload("set"))
    assert command("run", "--out", "out").code == command("history", "import", "out", "--history", "h").code == 0
    assert command("history", "verify", "--history", "h").code == 0
    assert command("dashboard", "export", "site", "--history", "h").code == 0
    assert any("loss period of each run" in page.read_text() for page in Path("site").rglob("*.html"))
    with open_history("h") as history:
        (result,) = history.results(ResultQuery())
    stored = next(one for one in result.runs[0].objectives if one.name == "consistent-data")
    assert (stored.hi, stored.limit) == (0, 2 * 10**9)


@pytest.mark.parametrize(
    "change",
    [
        {"program": None},
        {"model": "register"},
        {"model": "lock", "program": {"command": ["x"], "operations": ["claim"]}},
        {"members": "each", "clients": 2},
        {"operations": {"add": {"tcp": REQUEST}}},
        {"operations": {"add": {"tcp": REQUEST | {"send": "${key} 1"}}, "read": READ}},
        {"operations": {"add": {"tcp": REQUEST | {"send": "${key} ${value} ${old}"}}, "read": READ}},
        {"operations": {"add": {"tcp": REQUEST | {"until": None}}, "read": READ}},
        {"operations": {"add": {"tcp": REQUEST, "fail": "(?=x)"}, "read": READ}},
        {"operations": {"add": {"tcp": REQUEST, "fail": "x*"}, "read": READ}},
        {"operations": {"add": {"tcp": REQUEST}, "read": READ | {"value": None}}},
        {"operations": {"add": {"tcp": REQUEST}, "read": READ | {"value": {"pattern": "[0-9]+"}}}},
    ],
)
def test_lint_rejects_a_workload_that_could_not_find_an_anomaly(change, golden):
    """Each mistake is an error with a place."""

    def without_none(value):
        return {k: without_none(v) for k, v in value.items() if v is not None} if isinstance(value, dict) else value

    base = make_workload("set") | ({"program": None} if "operations" in change else {})
    write_scenarios({"consistent": "data"}, workload=without_none(base | change))
    loaded = load_scenarios(Path("chaos-scenarios.yaml").read_bytes(), path="a")
    assert loaded.value is None
    assert [(problem.rule, problem.message) for problem in loaded.problems if problem.rule != "MC148"] == golden


@pytest.mark.sample(2)
@pytest.mark.parametrize(("position", "rules"), [({}, ["MC138"]), ({"from": "load"}, [])])
def test_a_workload_from_a_client_can_detect_that_clients_are_cut_off(position, rules):
    """Lint warns about a fault on client links only if neither a probe nor the workload starts at a client."""
    write_scenarios(
        {"consistent": "data"},
        workload=make_workload("set") | position,
        indicators={"one-leader": {"probe": {"http": {"url": "http://${member.host}:1/"}}}},
        steps=[{"fault": "partition", "target": {"role": "leader"}, "with": {"links": "clients"}, "hold": "21s"}],
    )
    loaded = load_scenarios(Path("chaos-scenarios.yaml").read_bytes(), path="a")
    assert [problem.rule for problem in loaded.problems] == rules


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("world", "cell"),
    [
        ("", r"no anomaly in [\d,]+ operations"),
        ("writes are lost: {from: 3s, for: 2s}", r"lost: [\d,]+"),
        ("two leaders: {from: 2s, for: 1s}", r"bad for [\d.]+ m?s, tolerated"),
    ],
)
def test_the_reports_table_summarises_each_invariant(world, cell):
    """An invariant has no recovery time, so its cell shows what was found."""
    write_scenarios({"always": "at-most-one", "tolerate": "3s"}, {"consistent": "data"}, workload=make_workload("set"))
    cells = [_summarise_untimed_finding(finding) for finding in simulate(world).values()]
    assert any(re.fullmatch(cell, one) for one in cells), cells


@pytest.mark.sample(2)
@pytest.mark.parametrize(("empty_answers", "verdict"), [(1, "pass"), (20, "pass"), (10**6, "fail")])
def test_the_final_read_waits_for_a_queue_that_answers_too_early(monkeypatch, empty_answers, verdict):
    """A message is lost only if it does not arrive within seconds."""
    apply, finals = WorkloadStore.apply, count()

    def apply_late(store, model, member, request, behaviour):
        early = request.f == "dequeue" and (not request.client.endswith("final") or next(finals) < empty_answers)
        return Reply("ok") if early else apply(store, model, member, request, behaviour)

    monkeypatch.setattr(WorkloadStore, "apply", apply_late)
    write_scenarios({"consistent": "data"}, workload=make_workload("queue"))
    assert simulate("")["consistent-data"].verdict == verdict


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("world", "label"),
    [
        ("leader back after: 25s, writes are lost: {after: start, for: 60s}", "also failed"),
        ("leader back after: never, out of order: {from: 0s}", "inconclusive"),
    ],
)
def test_the_console_reports_the_data_beside_a_slow_recovery(world, label):
    """Every objective that did not pass is shown, not only the first."""
    write_scenarios({"consistent": "data"}, workload=make_workload("set"))
    findings = simulate(world)
    runs = [SimpleNamespace(findings=tuple(findings.values()), verdict="fail")]
    failed = SimpleNamespace(verdict="fail", objectives={})
    lines = _describe_other_objectives(failed, runs, shown=findings["converge-one-leader"].sentence)
    assert lines[-1] == f"{label}: {findings['consistent-data'].sentence}"


@pytest.mark.sample(2)
@pytest.mark.parametrize("kind", OPERATIONS)
@pytest.mark.parametrize(("start_s", "verdict"), [(8, "pass"), (14, "inconclusive"), (20, "inconclusive")])
def test_the_first_fault_waits_for_slow_clients(monkeypatch, kind, start_s, verdict):
    """The run waits 10 s for its clients. If they start only during or after the fault, the history is no evidence."""
    started = []

    async def start_slowly(client):
        if not any(one is client for one in started):
            started.append(client)
            await asyncio.sleep(start_s if len(started) <= 3 else 0)

    monkeypatch.setattr(SimulatedClient, "prepare", start_slowly)
    write_scenarios({"consistent": "data"}, workload=make_workload(kind))
    finding = simulate("")["consistent-data"]
    assert (finding.verdict, "before the first fault" in finding.sentence) == (verdict, verdict != "pass")


def test_a_workload_that_is_idle_during_the_fault_is_no_pass(monkeypatch):
    """The clients write a few values, and are then busy with themselves until the fault is over."""
    stalls = count()

    async def stall_once(client):
        await asyncio.sleep(12 if any(len(one) > 5 for one in client.store.values.values()) and next(stalls) < 3 else 0)

    monkeypatch.setattr(SimulatedClient, "prepare", stall_once)
    write_scenarios({"consistent": "data"}, workload=make_workload("set"))
    finding = simulate("")["consistent-data"]
    assert (finding.verdict, "during the faults" in finding.sentence) == ("inconclusive", True)


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("taken", "dropped", "verdict"),
    [
        (5, (60, 61), "inconclusive"),
        (90, (5, 6), "inconclusive"),
        (50, (5, 6, 7), "inconclusive"),
        (50, (5, 90), "fail"),
        (5, (60, 120), "fail"),
    ],
)
def test_an_unknown_dequeue_may_have_taken_any_missing_message(monkeypatch, taken, dropped, verdict):
    """An allowed loss fails only if it is too long whichever message the dequeue took."""
    apply, enqueues, dequeues = WorkloadStore.apply, count(), count()

    def apply_badly(store, model, member, request, behaviour):
        if request.f == "enqueue" and next(enqueues) in dropped:
            return Reply("ok")
        reply = apply(store, model, member, request, behaviour)
        return Reply("unknown") if reply.value is not None and next(dequeues) == taken else reply

    monkeypatch.setattr(WorkloadStore, "apply", apply_badly)
    write_scenarios({"consistent": "data", "lose": "1s"}, workload=make_workload("queue"))
    finding = simulate("")["consistent-data"]
    assert (finding.verdict, finding.history.anomalies) == (verdict, {"lost": len(dropped)})
    assert "at least" in finding.sentence


@pytest.mark.sample(2)
@pytest.mark.parametrize("kind", ["lock", "claims"])
@pytest.mark.parametrize(
    ("world", "verdict"),
    [("leader back after: never, out of order: {from: 0s}", "inconclusive"), ("leader back after: 3s", "pass")],
)
def test_a_lock_must_be_granted_after_the_rollback(kind, world, verdict):
    """Grants from before the fault prove nothing. The simulated lock has no lease, so its clients must retry their releases."""
    write_scenarios({"consistent": "data"}, workload=make_workload(kind))
    assert simulate(world)["consistent-data"].verdict == verdict


@pytest.mark.sample(2)
@pytest.mark.parametrize("response_s", [0.3, 0.55, 0.9])
def test_slow_operations_that_succeed_are_a_success(monkeypatch, response_s):
    """In some samples every client is waiting, and no operation begins."""
    monkeypatch.setattr("meshkit_chaos.environments.kinds.simulated.workload_store._RESPONSE_TIME_S", response_s)
    indicators = {"served": {"workload": "data", "good": "== 1"}}
    indicators |= {"fast": {"workload": "data", "measure": "latency", "good": "< 0.95"}}
    workload, objectives = make_workload("set") | {"clients": 1}, [{"always": "served"}, {"always": "fast"}]
    write_scenarios(workload=workload, indicators=indicators, objectives=objectives, steps=[{"wait": "5s"}])
    findings = simulate("")
    assert (findings["always-served"].verdict, findings["always-fast"].verdict) == ("pass", "pass")


def test_the_first_stale_read_of_several_registers_gives_the_time():
    """The stale reads begin 3 s after the kill, long before the history ends."""
    write_scenarios({"consistent": "data"}, workload=make_workload("register") | {"keys": 3})
    sentence = simulate("reads are stale: {from: 3s, for: 1s}")["consistent-data"].sentence
    assert re.search(r"3 registers .*, 3(\.\d+)? s after the kill: for example", sentence), sentence


def test_lost_writes_name_the_later_fault_that_may_have_destroyed_them():
    """The writes were sent after the first fault, but the second is as likely to be the cause."""
    steps = [{"fault": fault, "target": {"count": 1}, "hold": "4s"} for fault in ("pause", "kill")]
    write_scenarios(workload=make_workload("set"), steps=steps, objectives=[{"consistent": "data"}])
    sentence = simulate("writes are lost: {from: 1s, for: 1s}")["consistent-data"].sentence
    assert sentence.endswith("after the pause, and before the kill"), sentence


def test_a_register_that_declines_every_cas_is_no_pass(monkeypatch):
    """Its compare-and-set was never tested, most likely because the request is wrong."""
    apply = WorkloadStore.apply

    def decline(store, model, member, request, behaviour):
        return Reply("fail", declined=True) if request.f == "cas" else apply(store, model, member, request, behaviour)

    monkeypatch.setattr(WorkloadStore, "apply", decline)
    write_scenarios({"consistent": "data"}, workload=make_workload("register"))
    assert simulate("")["consistent-data"].verdict == "inconclusive"


@pytest.mark.sample(2)
@pytest.mark.parametrize("keys", [1, 3])
def test_a_register_that_is_read_only_at_the_end_is_no_pass(monkeypatch, keys):
    """Reads that all time out cannot be stale."""
    apply = WorkloadStore.apply

    def time_out(store, model, member, request, behaviour):
        late = request.f == "read" and not request.client.endswith("final")
        return Reply("unknown") if late else apply(store, model, member, request, behaviour)

    monkeypatch.setattr(WorkloadStore, "apply", time_out)
    write_scenarios({"consistent": "data"}, workload=make_workload("register") | {"keys": keys})
    assert simulate("")["consistent-data"].verdict == "inconclusive"


@pytest.mark.sample(2)
@pytest.mark.parametrize(("tokens", "verdict"), [(True, "pass"), (False, "inconclusive")])
def test_a_lock_with_one_client_checks_only_its_tokens(monkeypatch, tokens, verdict):
    """Nobody competes for the lock, so the result must not claim that it had one holder."""
    apply = WorkloadStore.apply

    def grant(*arguments):
        reply = apply(*arguments)
        return reply if tokens else Reply(reply.outcome, declined=reply.declined)

    monkeypatch.setattr(WorkloadStore, "apply", grant)
    write_scenarios({"consistent": "data"}, workload=make_workload("lock") | {"clients": 1})
    finding = simulate("")["consistent-data"]
    assert (finding.verdict, "one client" in finding.sentence) == (verdict, True)


@pytest.mark.sample(2)
@pytest.mark.parametrize(("good", "verdict"), [("< 0.5", "fail"), ("<= 1", "inconclusive"), ("< 2", "inconclusive")])
def test_an_error_is_never_a_good_latency(good, verdict):
    """An error counts as the timeout of 1 s, which a higher threshold would accept."""
    indicators = {"fast": {"workload": "data", "measure": "latency", "good": good}}
    write_scenarios(workload=make_workload("set"), indicators=indicators, objectives=[{"always": "fast"}])
    assert simulate("leader back after: 3s")["always-fast"].verdict == verdict


@pytest.mark.sample(2)
@pytest.mark.parametrize("final_answer", [Reply("fail", error="busy"), Reply("unknown")])
def test_unread_messages_are_not_lost(monkeypatch, final_answer):
    """The queue keeps every message but delivers none, and the final read does not finish."""
    apply = WorkloadStore.apply

    def withhold(store, model, member, request, behaviour):
        if request.f != "dequeue":
            return apply(store, model, member, request, behaviour)
        return final_answer if request.client.endswith("final") else Reply("ok")

    monkeypatch.setattr(WorkloadStore, "apply", withhold)
    write_scenarios({"consistent": "data"}, workload=make_workload("queue"))
    finding = simulate("")["consistent-data"]
    assert (finding.verdict, finding.history.anomalies) == ("inconclusive", {})


def test_each_hold_of_a_lock_has_its_own_owner(monkeypatch):
    """A delayed release therefore cannot free a later hold of the same client."""
    apply, requests = WorkloadStore.apply, []

    def record(store, model, member, request, behaviour):
        requests.append(request)
        return apply(store, model, member, request, behaviour)

    monkeypatch.setattr(WorkloadStore, "apply", record)
    write_scenarios({"consistent": "data"}, workload=make_workload("lock"))
    assert simulate("")["consistent-data"].verdict == "pass"
    acquired, released = ([one.client for one in requests if one.f == f] for f in ("acquire", "release"))
    assert len(acquired) == len(set(acquired))
    assert set() < set(released) <= set(acquired)


def test_a_missing_recovery_is_not_reported_as_an_anomaly():
    """The scenario fails by a cause of its own, and JUnit says why."""
    indicators = {"never": {"promql": "sum(etcd_server_is_leader)", "good": "== 7"}}
    indicators |= {"any": {"promql": "sum(etcd_server_is_leader)", "good": "<= 3"}}
    objectives, rollback = [{"consistent": "data"}, {"always": "any"}], {"within": "2s", "verify": ["never"]}
    write_scenarios(workload=make_workload("set"), indicators=indicators, objectives=objectives, rollback=rollback)
    assert command("run", "--out", "out").code == 1
    (scenario,) = json.loads(Path("out/verdict.json").read_text())["scenarios"]
    assert {name for name, verdict in scenario["objectives"].items() if verdict != "pass"} == {"rollback.never"}
    (failure,) = re.findall(r"<failure [^>]*>", Path("out/junit.xml").read_text())
    assert "never had not recovered" in failure


@pytest.mark.sample(2)
@pytest.mark.parametrize("kind", ["set", "stream"])
@pytest.mark.parametrize(
    ("gaps", "lost"),
    [
        (lambda member, reads: {0, 1, 2, 10 + member}, 6),
        (lambda member, reads: set(range(5)) if member == 2 else set(), 5),
        (lambda member, reads: set(range(reads // 2, 99)) if member == 2 else set(), 0),
        *((lambda member, reads, n=n: set(range(reads // n, 99)) if member == 2 else set(), 0) for n in (7, 11, 16)),
        (lambda member, reads: set(range(min(reads, 3), 5)) if member == 2 else set(), 2),
    ],
    ids=["all-differ", "one-is-stuck", "one-is-catching-up", "batch-7s", "batch-11s", "batch-16s", "stuck-after-a-moment"],
)
def test_a_member_that_stops_catching_up_has_lost_what_it_lacks(monkeypatch, kind, gaps, lost):
    """Otherwise the result would be inconclusive, and a luckier run could replace it in the gate."""
    apply, reads = WorkloadStore.apply, []

    def answer_with_gaps(store, model, member, request, behaviour):
        reply = apply(store, "set", member, request, behaviour)
        if request.f not in ("read", "drain"):
            return reply
        reads.append(member)
        missing = gaps(int(member[-1]), reads.count(member))
        return Reply("ok", value=[one for index, one in enumerate(reply.value) if index not in missing])

    monkeypatch.setattr(WorkloadStore, "apply", answer_with_gaps)
    write_scenarios({"consistent": "data"}, workload=make_workload(kind))
    finding = simulate("")["consistent-data"]
    assert (finding.verdict, finding.history.anomalies) == (("fail", {"lost": lost}) if lost else ("inconclusive", {}))
    assert re.search(r"node-2 has \d+ values \(\d+ missing\)", finding.sentence)
    assert "raise `rollback.within`" in finding.hint
    assert finding.hint.startswith("check the data") == bool(lost)


@pytest.mark.sample(6)
@pytest.mark.parametrize("kind", ["set", "log", "stream"])
@pytest.mark.parametrize("deposed", [0, 2])
@pytest.mark.parametrize(
    ("deposed_has", "stale_reads", "verdict"),
    [("more", 8, "fail"), ("less", 8, "pass"), ("more", 10**6, "fail"), ("less", 10**6, "fail")],
)
def test_the_final_read_waits_until_members_agree(monkeypatch, kind, deposed, deposed_has, stale_reads, verdict):
    """A deposed primary that answers for a while neither hides a loss nor feigns one, whichever member is asked first."""
    apply, reads = WorkloadStore.apply, count()

    def answer_with_own_data(store, model, member, request, behaviour):
        reply = apply(store, "set", member, request, behaviour)  # reading a log removes nothing
        if request.f not in ("read", "drain"):
            return reply
        is_stale = member.endswith(str(deposed + 1)) and next(reads) < stale_reads
        return Reply("ok", value=list(reply.value)[: -5 if is_stale == (deposed_has == "less") else None])

    monkeypatch.setattr(WorkloadStore, "apply", answer_with_own_data)
    write_scenarios({"consistent": "data"}, workload=make_workload(kind))
    finding = simulate("")["consistent-data"]
    verdict = "inconclusive" if kind == "log" and stale_reads > 8 else verdict  # its `drain` may have removed the values
    assert (finding.verdict, "still returned different values" in finding.sentence) == (verdict, stale_reads > 8)


@pytest.mark.sample(2)
@pytest.mark.parametrize(("lose", "verdict"), [("10m", "inconclusive"), ("1s", "fail")])
def test_an_allowed_loss_does_not_cover_an_empty_final_read(monkeypatch, lose, verdict):
    """Otherwise a pattern that extracts nothing would pass every run that is shorter than the allowed period."""
    apply = WorkloadStore.apply
    monkeypatch.setattr(WorkloadStore, "apply", lambda *given: Reply("ok") if given[3].f == "read" else apply(*given))
    write_scenarios({"consistent": "data", "lose": lose}, workload=make_workload("set"))
    finding = simulate("")["consistent-data"]
    assert (finding.verdict, "extracts them" in finding.hint) == (verdict, True)


@pytest.mark.sample(2)
@pytest.mark.parametrize(("change", "code"), [({"good": ">= 0.002"}, 0), ({"measure": "latency", "good": "< 9"}, 2)])
def test_a_what_if_cannot_change_what_was_measured(change, code):
    """Recorded success rates are no evidence for a latency threshold."""
    indicator = {"workload": "data", "good": ">= 0.001"}
    objectives = [{"converge": "served", "within": "20s", "flaps": "allowed"}]
    write_scenarios(workload=make_workload("set"), indicators={"served": indicator}, objectives=objectives)
    simulate("")
    write_scenarios(workload=make_workload("set"), indicators={"served": indicator | change}, objectives=objectives)
    ended = command("judge", "run", "--file", "chaos-scenarios.yaml")
    assert (ended.code, "changes what served measures" in ended.out) == (code, bool(code)), ended


def test_an_allowed_loss_does_not_cover_a_key_that_is_gone(monkeypatch):
    """Each key is checked separately."""
    apply = WorkloadStore.apply

    def drop_key(store, model, member, request, behaviour):
        return (
            Reply("ok")
            if request.f == "read" and request.key.endswith("-1")
            else apply(store, model, member, request, behaviour)
        )

    monkeypatch.setattr(WorkloadStore, "apply", drop_key)
    write_scenarios({"consistent": "data", "lose": "10m"}, workload=make_workload("set") | {"keys": 3})
    assert simulate("")["consistent-data"].verdict == "inconclusive"


@pytest.mark.sample(2)
@pytest.mark.parametrize(("kind", "position"), [("register", 0), ("register", 30), ("set", 1)])
def test_a_value_that_cannot_be_extracted_is_no_pass(monkeypatch, kind, position):
    """It may be corrupt data, which must not be ignored like a read that timed out."""
    apply, reads = WorkloadStore.apply, count()

    def corrupt_one(store, model, member, request, behaviour):
        corrupt = request.f == "read" and next(reads) == position
        return Reply("unknown", error=f"{UNREADABLE_VALUE}: xx") if corrupt else apply(store, model, member, request, behaviour)

    monkeypatch.setattr(WorkloadStore, "apply", corrupt_one)
    write_scenarios({"consistent": "data"}, workload=make_workload(kind))
    finding = simulate("")["consistent-data"]
    assert (finding.verdict, "1 successful operation returned" in finding.sentence) == ("inconclusive", True)


@pytest.mark.sample(2)
@pytest.mark.parametrize("change", [{}, {"keys": 2}, {"every": "1s"}, make_workload("register")])
def test_a_what_if_cannot_change_a_workload(change):
    """The recorded history is no evidence for other requests."""
    write_scenarios({"consistent": "data"}, workload=make_workload("set"))
    simulate("")
    write_scenarios({"consistent": "data"}, workload=make_workload("set") | change)
    ended = command("judge", "run", "--file", "chaos-scenarios.yaml", "--format", "json")
    assert (ended.code, json.loads(ended.out)["what_if"]) == ((2, True) if change else (0, False))


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("kind", "f", "value"), [("lock", "acquire", "none"), ("lock", "acquire", ""), ("claims", "claim", "x"), ("set", "read", 7)]
)
def test_a_success_with_a_value_of_the_wrong_type_is_no_pass(monkeypatch, kind, f, value):
    """A grant with an unusable token may be the one that overlaps with another."""
    apply, successes = WorkloadStore.apply, count()

    def corrupt_one(store, model, member, request, behaviour):
        reply = apply(store, model, member, request, behaviour)
        return Reply("ok", value) if (request.f, reply.outcome) == (f, "ok") and next(successes) == 1 else reply

    monkeypatch.setattr(WorkloadStore, "apply", corrupt_one)
    write_scenarios({"consistent": "data"}, workload=make_workload(kind))
    finding = simulate("")["consistent-data"]
    assert (finding.verdict, "could not be extracted" in finding.sentence) == ("inconclusive", True)


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("kind", "own", "verdict"),
    [("queue", 0, "pass"), ("log", 0, "pass"), ("log", 5, "inconclusive"), ("log", None, "inconclusive")],
)
def test_a_queue_is_not_read_from_one_member_only(monkeypatch, kind, own, verdict):
    """The first member has its own queue, with none, a few or all of the messages. The rest are not lost."""
    apply, deposed = WorkloadStore.apply, WorkloadStore()

    def answer_from_own_queue(store, model, member, request, behaviour):
        if not request.client.endswith("final"):
            return Reply("ok") if request.f == "dequeue" else apply(store, model, member, request, behaviour)
        if member.endswith("1"):
            deposed.values[request.key] = store.values.get(request.key, [])[:own]
        return apply(deposed if member.endswith("1") else store, model, member, request, behaviour)

    monkeypatch.setattr(WorkloadStore, "apply", answer_from_own_queue)
    write_scenarios({"consistent": "data"}, workload=make_workload(kind))
    finding = simulate("")["consistent-data"]
    assert (finding.verdict, finding.history.anomalies) == (verdict, {})


@pytest.mark.sample(2)
@pytest.mark.parametrize(("kind", "removes"), [("set", False), ("log", False), ("log", True)])
@pytest.mark.parametrize(("delay_s", "anomalies"), [(2, set()), (9, set()), (999, {"lost"})])
def test_the_final_read_waits_for_writes_that_become_visible_late(monkeypatch, kind, removes, delay_s, anomalies):
    """A system that applies its writes asynchronously has not lost the last ones."""
    apply = WorkloadStore.apply

    def apply_later(store, model, member, request, behaviour):
        if request.value is None:
            return apply(store, model if removes else "set", member, request, behaviour)
        asyncio.get_running_loop().call_later(delay_s, apply, store, model, member, request, behaviour)
        return Reply("ok")

    monkeypatch.setattr(WorkloadStore, "apply", apply_later)
    write_scenarios({"consistent": "data"}, workload=make_workload(kind))
    finding = simulate("")["consistent-data"]
    assert (finding.verdict, set(finding.history.anomalies)) == ("fail" if anomalies else "pass", anomalies)


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("kind", "keys", "dropped", "verdict"),
    [
        ("set", 1, range(40), "inconclusive"),
        ("log", 1, range(3), "inconclusive"),
        ("set", 3, range(15), "inconclusive"),
        ("set", 30, range(2), "inconclusive"),
        ("set", 30, range(5, 999), "inconclusive"),
        ("set", 1, range(5, 40), "pass"),
        ("set", 1, range(100, 10**6), "inconclusive"),
        ("log", 1, range(100, 10**6, 3), "inconclusive"),
        ("queue", 2, range(50, 10**6), "inconclusive"),
    ],
)
def test_an_allowed_loss_needs_a_beginning_and_an_end(monkeypatch, kind, keys, dropped, verdict):
    """If no older or no newer write survived, the period of the loss only shows how short the run was."""
    apply, writes = WorkloadStore.apply, count()

    def drop_some(store, model, member, request, behaviour):
        drops = request.value is not None and request.key.endswith("-0") and next(writes) in dropped
        return Reply("ok") if drops else apply(store, model, member, request, behaviour)

    monkeypatch.setattr(WorkloadStore, "apply", drop_some)
    write_scenarios({"consistent": "data", "lose": "1m"}, workload=make_workload(kind) | {"keys": keys})
    assert simulate("")["consistent-data"].verdict == verdict


@pytest.mark.sample(2)
@pytest.mark.parametrize("kind", ["set", "log"])
@pytest.mark.parametrize(("kept", "errors", "verdict"), [(50, {2}, "fail"), (0, {0, 1}, "fail"), (50, range(2, 999), "pass")])
def test_an_error_does_not_end_a_disagreement_at_once(monkeypatch, kind, kept, errors, verdict):
    """A member that lacks values is asked again. Only one that keeps refusing, as a demoted primary does, stops counting."""
    apply, reads = WorkloadStore.apply, count()

    def answer_with_less(store, model, member, request, behaviour):
        reply = apply(store, "set", member, request, behaviour)
        if request.value is not None or not member.endswith("3"):
            return reply
        return Reply("unknown", error="busy") if next(reads) in errors else Reply("ok", reply.value[:kept])

    monkeypatch.setattr(WorkloadStore, "apply", answer_with_less)
    write_scenarios({"consistent": "data"}, workload=make_workload(kind))
    finding = simulate("")["consistent-data"]
    verdict = "inconclusive" if (kind, verdict) == ("log", "fail") else verdict
    assert (finding.verdict, "extracts" in finding.hint) == (verdict, False)
    assert ("node-3 returned other values" in finding.sentence) == (verdict == "pass")


def test_a_refused_read_of_a_log_has_taken_no_message(monkeypatch):
    """The replicas' unclassified errors do not excuse a loss."""
    apply = WorkloadStore.apply

    def refuse_on_replicas(store, model, member, request, behaviour):
        refuses = request.f == "drain" and not member.endswith("3")
        return Reply("unknown") if refuses else apply(store, "set", member, request, behaviour)

    monkeypatch.setattr(WorkloadStore, "apply", refuse_on_replicas)
    write_scenarios({"consistent": "data"}, workload=make_workload("log"))
    assert simulate("writes are lost: {from: 3s, for: 1s}")["consistent-data"].verdict == "fail"


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("outcome", "times", "verdict"),
    [
        ("unknown", range(999), "inconclusive"),
        ("unknown", range(20, 999), "inconclusive"),
        ("unknown", range(3), "pass"),
        ("fail", range(999), "pass"),
    ],
)
def test_every_member_must_answer_claims(monkeypatch, outcome, times, verdict):
    """A member whose answers all time out may be a second leader."""
    apply, claims = WorkloadStore.apply, count()

    def stay_silent(store, model, member, request, behaviour):
        silent = member.endswith("3") and next(claims) in times
        return Reply(outcome, error="trouble") if silent else apply(store, model, member, request, behaviour)

    monkeypatch.setattr(WorkloadStore, "apply", stay_silent)
    write_scenarios(workload=make_workload("claims"), steps=[{"wait": "2s"}], objectives=[{"consistent": "data"}])
    finding = simulate("")["consistent-data"]
    assert finding.verdict == verdict
    assert verdict != "pass" or ("node-3 did not answer" in finding.history.untested) == (outcome == "unknown")


@pytest.mark.sample(2)
@pytest.mark.parametrize("members", ["sticky", "each", "random"])
def test_a_pass_names_the_faulted_members_that_clients_avoided(members):
    """Whatever such a member did after its restart was not checked."""
    write_scenarios({"consistent": "data"}, workload=make_workload("register") | {"members": members})
    finding = simulate("")["consistent-data"]
    assert (finding.verdict, "no client returned to" in finding.sentence) == ("pass", members == "sticky")


@pytest.mark.sample(2)
@pytest.mark.parametrize(("deposed", "answers"), [("1", 2), ("1", 5), ("2", 1), ("3", 4)])
def test_the_longer_log_of_a_deposed_primary_shows_a_loss(monkeypatch, deposed, answers):
    """One member still has the last ten messages in its first ``answers`` drains."""
    apply, asked = WorkloadStore.apply, count()

    def truncate(store, model, member, request, behaviour):
        if request.f != "drain":
            return apply(store, model, member, request, behaviour)
        log = store.values[request.key]
        return Reply("ok", log[:] if member.endswith(deposed) and next(asked) < answers else log[:-10])

    monkeypatch.setattr(WorkloadStore, "apply", truncate)
    write_scenarios({"consistent": "data"}, workload=make_workload("log"))
    assert simulate("")["consistent-data"].history.anomalies == {"lost": 10}


@pytest.mark.sample(2)
@pytest.mark.parametrize("served", [0, 3])
def test_a_pass_names_a_member_that_served_no_read_after_its_fault(monkeypatch, served):
    """It cannot have shown a stale value."""
    apply, reads = WorkloadStore.apply, count()

    def stop_reading(store, model, member, request, behaviour):
        broken = request.f == "read" and member.endswith("1") and next(reads) >= served
        return Reply("unknown") if broken else apply(store, model, member, request, behaviour)

    monkeypatch.setattr(WorkloadStore, "apply", stop_reading)
    write_scenarios({"consistent": "data"}, workload=make_workload("register") | {"members": "each"})
    assert "no read succeeded on node-1" in simulate("")["consistent-data"].sentence


@pytest.mark.sample(2)
@pytest.mark.parametrize("response_s", [0.1, 0.3, 0.8])
def test_a_slow_lock_is_held_long_enough_to_show_two_holders(monkeypatch, response_s):
    """The next operation is overdue when the grant arrives, but the client does not release at once."""
    monkeypatch.setattr("meshkit_chaos.environments.kinds.simulated.workload_store._RESPONSE_TIME_S", response_s)
    monkeypatch.setattr(WorkloadStore, "apply", lambda *_: Reply("ok"))
    workload = make_workload("lock") | {"every": "20ms"}
    write_scenarios(workload=workload, steps=[{"wait": "3s"}], objectives=[{"consistent": "data"}])
    history = simulate("")["consistent-data"].history
    assert history.anomalies["two-holders"] >= history.acknowledged / 2


@pytest.mark.sample(2)
@pytest.mark.parametrize(("stuck", "verdict"), [("-1", "inconclusive"), ("none", "pass")])
def test_every_key_of_a_lock_must_be_granted_after_the_rollback(monkeypatch, stuck, verdict):
    """The grants of other keys say nothing about it."""
    apply = WorkloadStore.apply
    monkeypatch.setattr(
        WorkloadStore, "apply", lambda *given: Reply("fail", declined=True) if given[3].key.endswith(stuck) else apply(*given)
    )
    write_scenarios({"consistent": "data"}, workload=make_workload("lock") | {"keys": 3})
    finding = simulate("")["consistent-data"]
    assert (finding.verdict, "lease" in finding.hint) == (verdict, verdict != "pass")


@pytest.mark.sample(2)
@pytest.mark.parametrize("copies", [2, 3])
def test_the_history_keeps_each_drain_that_returned_the_same_messages(monkeypatch, copies):
    """The result is inconclusive, and the user needs every member's answer to find out why."""
    apply, batches = WorkloadStore.apply, {}

    def deliver_again(store, model, member, request, behaviour):
        reply = apply(store, model, member, request, behaviour)
        if request.f != "drain" or member in batches or len(batches) == copies:
            return reply
        return Reply("ok", batches.setdefault(member, next(iter(batches.values()), reply.value)))

    monkeypatch.setattr(WorkloadStore, "apply", deliver_again)
    workload = make_workload("queue") | {"program": {"command": ["client"], "operations": ["enqueue", "drain"]}}
    write_scenarios({"consistent": "data"}, workload=workload)
    finding = simulate("")["consistent-data"]
    events = map(json.loads, command("export-history", "run").out.splitlines())
    assert {one["member"]: one["value"] for one in events if (one["f"], one["type"]) == ("read", "ok")} == batches
    assert (finding.verdict, all(member in finding.sentence for member in batches)) == ("inconclusive", True)


@pytest.mark.sample(2)
@pytest.mark.parametrize("seed", range(3))
def test_no_release_is_forgotten(seed):
    """Any of the acquires that were unknown during an outage may be the one that holds the lock."""
    workload = Workload(name="w", model="lock", operations=("acquire", "release"))
    chooser, owners = OperationChooser(workload, "client", ("a", "b"), count(), Random(seed)), set()
    for _ in range(100):
        owners.add((request := chooser.next_request()).client)
        chooser.observe(request, Reply("unknown"))
    for _ in range(1000):
        owners.discard((request := chooser.next_request()).client)
        chooser.observe(request, Reply("ok" if request.f == "release" else "fail"))
    assert owners == set()


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("kind", "value"),
    [("register", chr(0xD800)), ("set", [chr(0xDFFF)]), ("set", [float("nan")]), ("register", 10**400)],
    ids=range(4),
)
def test_a_corrupt_value_is_an_anomaly(monkeypatch, kind, value):
    """JSON can carry values that UTF-8 or a float cannot."""
    apply = WorkloadStore.apply
    monkeypatch.setattr(WorkloadStore, "apply", lambda *given: Reply("ok", value) if given[3].f == "read" else apply(*given))
    write_scenarios(workload=make_workload(kind), steps=[{"wait": "1s"}], objectives=[{"consistent": "data"}])
    assert simulate("")["consistent-data"].verdict == "fail"


@pytest.mark.sample(2)
@pytest.mark.parametrize("kind", ["set", "queue", "log"])
@pytest.mark.parametrize(("tolerate", "verdict"), [("0s", "fail"), ("3s", "pass")])
def test_an_invariant_is_checked_during_the_final_read(kind, tolerate, verdict):
    """The read waits 5 s for the lost writes. Other objectives, and those on the workload, end before it."""
    invariants = [{"always": "at-most-one", "tolerate": tolerate}, {"consistent": "data", "lose": "5s"}]
    objectives = [{"converge": "one-leader", "within": "5s"}, {"converge": "served", "within": "5s"}]
    served = {"served": {"workload": "data", "good": ">= 0.9"}}
    write_scenarios(*invariants, workload=make_workload(kind), indicators=served, objectives=objectives)
    world = "writes are lost: {from: 3s, for: 1s}"
    simulate(world)
    times = {one["event"]["kind"]: one["t"] for one in map(json.loads, Path("run/journal.jsonl").read_text().splitlines())}
    shutil.rmtree("run")
    during = (times["final_read.started"] - times["fault.intended"]) // 10**6 + 1000
    findings = simulate(f"{world}, two leaders: {{from: {during}ms, for: 1s}}")
    assert findings.pop("always-at-most-one").verdict == verdict
    assert {one.verdict for one in findings.values()} == {"pass"}


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("distort", "anomalies"),
    [
        (lambda log: log[:-9], set()),
        (lambda log: [*log, log[3]], {"duplicated"}),
        (lambda log: [log[40], *log[:40], *log[41:]], {"reordered"}),
        (lambda log: [*log, 10**9], {"unexpected"}),
    ],
)
def test_every_read_of_a_log_is_checked(monkeypatch, distort, anomalies):
    """Only the first answer is wrong. It may be short, because a member may lag."""
    apply, reads = WorkloadStore.apply, count()

    def distort_first(store, model, member, request, behaviour):
        reply = apply(store, "set", member, request, behaviour)
        return Reply("ok", distort(reply.value)) if request.f == "drain" and not next(reads) else reply

    monkeypatch.setattr(WorkloadStore, "apply", distort_first)
    write_scenarios({"consistent": "data"}, workload=make_workload("log"))
    finding = simulate("")["consistent-data"]
    assert (finding.verdict, set(finding.history.anomalies)) == ("fail" if anomalies else "pass", anomalies)
    Path("h.jsonl").write_text(command("export-history", "run").out)
    assert command("check-history", "h.jsonl", "--model", "queue").code == bool(anomalies)


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("dropped", "wait", "verdict"),
    [
        (range(100, 10**6, 97), "1s", "inconclusive"),
        (range(50, 10**6, 211), "1s", "inconclusive"),
        (range(100, 10**6, 97), "45s", "fail"),
        ((100, 400), "1s", "inconclusive"),
        ((100, 400), "45s", "pass"),
        ((100, 105, 112), "1s", "pass"),
        ((*range(100, 130), *range(140, 170)), "1s", "pass"),
        ([one for one in range(100, 10**4) if one % 300 > 260], "1s", "inconclusive"),
        ((*range(100, 130), *range(400, 430)), "1s", "inconclusive"),
        ((*range(100, 130), *range(400, 430)), "45s", "pass"),
    ],
)
def test_a_sparse_loss_must_be_seen_to_end(monkeypatch, dropped, wait, verdict):
    """A run that is shorter than the allowed period cannot otherwise distinguish it from a loss that never ends."""
    apply, writes = WorkloadStore.apply, count()
    monkeypatch.setattr(
        WorkloadStore, "apply", lambda *given: Reply("ok") if given[3].f == "add" and next(writes) in dropped else apply(*given)
    )
    steps = [{"fault": "kill", "target": {"role": "leader"}, "hold": "20s"}, {"wait": wait}]
    write_scenarios({"consistent": "data", "lose": "40s"}, workload=make_workload("set"), steps=steps, timeout="5m")
    assert simulate("")["consistent-data"].verdict == verdict


@pytest.mark.sample(2)
@pytest.mark.parametrize("kind", ["set", "log"])
def test_a_pass_names_the_members_that_refused_the_final_read(monkeypatch, kind):
    """Their data was not checked."""
    apply = WorkloadStore.apply

    def refuse(store, model, member, request, behaviour):
        refuses = request.client.endswith("final") and member.endswith("2")
        return Reply("fail", error="replica") if refuses else apply(store, "set", member, request, behaviour)

    monkeypatch.setattr(WorkloadStore, "apply", refuse)
    write_scenarios({"consistent": "data"}, workload=make_workload(kind))
    assert simulate("")["consistent-data"].sentence.endswith("did not succeed on node-2")


@pytest.mark.sample(2)
@pytest.mark.parametrize(("kind", "gap"), [("register", "no client returned"), ("lock", "no grant had a fencing token")])
def test_the_console_and_the_summary_say_what_a_pass_did_not_test(monkeypatch, kind, gap):
    """Few people open the HTML report of a run that passed."""
    apply = WorkloadStore.apply

    def without_token(*given):
        reply = apply(*given)
        return Reply("ok") if (given[3].f, reply.outcome) == ("acquire", "ok") else reply

    monkeypatch.setattr(WorkloadStore, "apply", without_token)
    write_scenarios({"consistent": "data"}, workload=make_workload(kind))
    ended = command("run", "--out", "out")
    assert (ended.code, gap in " ".join(ended.out.split()), gap in Path("out/summary.md").read_text()) == (0, True, True)


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("change", "exclusive", "tokens", "verdict"),
    [
        ({"members": "each"}, False, False, "inconclusive"),
        ({"members": "each"}, True, False, "inconclusive"),
        ({"members": "each"}, True, True, "pass"),
        ({"members": "sticky"}, False, False, "fail"),
        ({"members": "sticky"}, True, False, "pass"),
        ({"members": "random"}, True, False, "pass"),
        ({"members": "random", "clients": 2, "keys": 100, "every": "1s"}, False, False, "inconclusive"),
    ],
)
def test_a_lock_passes_only_if_clients_competed_for_it(monkeypatch, change, exclusive, tokens, verdict):
    """Two members are replicas that decline every request, so their refusals show nothing."""
    apply = WorkloadStore.apply

    def grant_on_primary(store, model, member, request, behaviour):
        if not member.endswith("2"):
            return Reply("fail", declined=request.f == "acquire")
        reply = apply(store, model, member, request, replace(behaviour, grants_twice=not exclusive))
        return reply if tokens else Reply(reply.outcome, declined=reply.declined)

    monkeypatch.setattr(WorkloadStore, "apply", grant_on_primary)
    workload = make_workload("lock") | change
    write_scenarios(workload=workload, steps=[{"wait": "8s"}], objectives=[{"consistent": "data"}])
    finding = simulate("")["consistent-data"]
    assert (finding.verdict, "no client asked" in finding.sentence) == (verdict, verdict == "inconclusive" or tokens)


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("slow", "checks", "tolerate", "good", "verdict"),
    [
        ("node-3", 10, "0s", "<= 1", "inconclusive"),
        ("node-3", 10, "1s", "< 2", "inconclusive"),
        ("node-3", 2, "0s", "<= 1", "pass"),
        ("node-3", 10, "3s", "<= 1", "pass"),
        ("node-3", 10, "0s", "<= 2", "pass"),
        ("node-2", 10, "0s", "<= 1", "pass"),
        ("node-2", 85, "0s", "<= 1", "pass"),
        ("node-2", 999, "0s", "<= 1", "inconclusive"),
        ("nobody leads", 0, "0s", "<= 1", "inconclusive"),
        ("nobody leads", 0, "0s", "== 0", "pass"),
    ],
)
def test_a_probe_that_times_out_may_hide_a_second_leader(monkeypatch, slow, checks, tolerate, good, verdict):
    """The first member leads, and only the second is the target of a fault."""
    asked = count()

    async def answer(environment, member, check, limit, *, probe):
        if member == slow and 50 <= next(asked) < 50 + checks:
            await asyncio.sleep(limit.seconds)
        return CheckResult(member == "node-1" and slow != "nobody leads")

    monkeypatch.setattr(ScriptedEnvironment, "_simulate_check", answer)
    probe = {"http": {"url": "http://${member.host}:1/"}}
    leaders = {"leaders": {"probe": probe, "promql": 'sum(probe_success{probe="leaders"})', "good": good}}
    steps = [{"fault": "kill", "target": {"names": ["node-2"]}, "hold": "15s"}, {"wait": "15s"}]
    write_scenarios({"always": "leaders", "tolerate": tolerate}, indicators=leaders, steps=steps)
    assert simulate("")["always-leaders"].verdict == verdict


@pytest.mark.sample(2)
@pytest.mark.parametrize("kept", [0, 20])
def test_a_declared_log_that_shrinks_during_the_final_read_has_lost_messages(monkeypatch, kept):
    """With ``read``, a shorter second answer cannot mean that the first one removed the messages."""
    apply, reads = WorkloadStore.apply, count()

    def forget(*given):
        reply = apply(*given)
        return Reply("ok", reply.value[:kept]) if given[3].f == "read" and next(reads) else reply

    monkeypatch.setattr(WorkloadStore, "apply", forget)
    write_scenarios({"consistent": "data"}, workload=make_workload("stream"))
    history = simulate("")["consistent-data"].history
    assert history.anomalies == {"lost": history.acknowledged - kept}


@pytest.mark.sample(2)
@pytest.mark.parametrize("kind", ["set", "log"])
@pytest.mark.parametrize(("lose", "verdict"), [("100ms", "fail"), ("1s", "fail"), ("5s", "pass")])
def test_an_allowed_loss_does_not_cover_old_data(monkeypatch, kind, lose, verdict):
    """One write from early in the baseline is lost, and all later ones survive."""
    apply, writes = WorkloadStore.apply, count()
    monkeypatch.setattr(WorkloadStore, "apply", lambda *given: Reply("ok") if next(writes) == 10 else apply(*given))
    write_scenarios({"consistent": "data", "lose": lose}, workload=make_workload(kind))
    finding = simulate("")["consistent-data"]
    assert (finding.verdict, finding.history.lost_for) == (verdict, 0 if verdict == "pass" else None)


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("late", "tolerate", "verdict"),
    [({58}, "2500ms", "inconclusive"), ({55, 60, 61}, "2s", "inconclusive"), ({58}, "5s", "pass"), ((), "2500ms", "fail")],
)
@pytest.mark.parametrize("error", ["timeout", "closed"])
def test_an_error_does_not_split_a_violation(monkeypatch, late, tolerate, verdict, error):
    """The third member leads too for 18 checks, or 3.6 s, and does not answer some of them."""
    asked = count()

    async def answer(environment, member, check, limit, *, probe):
        number = next(asked) if member == "node-3" else 0
        if number in late and error == "closed":
            return CheckResult(False, "the connection was closed")
        if number in late:
            await asyncio.sleep(limit.seconds + 1)
        return CheckResult(member == "node-1" or 50 <= number < 68)

    monkeypatch.setattr(ScriptedEnvironment, "_simulate_check", answer)
    probe = {"http": {"url": "http://${member.host}:1/"}}
    query = 'sum(probe_success{probe="leaders"})'
    indicators = {"leaders": {"probe": probe, "promql": query, "good": "<= 1"}}
    steps = [{"fault": "kill", "target": {"names": ["node-2"]}, "hold": "15s"}]
    write_scenarios({"always": "leaders", "tolerate": tolerate}, indicators=indicators, steps=steps)
    monkeypatch.setattr(Prober, "set_accelerated", lambda *_, **__: None)
    assert simulate("")["always-leaders"].verdict == verdict


@pytest.mark.sample(2)
@pytest.mark.parametrize(("early", "mentioned"), [(range(2, 6), True), ((), False)])
def test_a_pass_mentions_a_violation_before_the_last_baseline(monkeypatch, early, mentioned):
    """Two members lead while the system starts, so the baseline begins again."""
    asked = count()

    async def answer(environment, member, check, limit, *, probe):
        return CheckResult(member == "node-1" or (member == "node-3" and next(asked) in early))

    monkeypatch.setattr(ScriptedEnvironment, "_simulate_check", answer)
    probe = {"http": {"url": "http://${member.host}:1/"}}
    indicators = {"leaders": {"probe": probe, "promql": 'sum(probe_success{probe="leaders"})', "good": "<= 1"}}
    steady = {"for": "2s", "within": "9s", "indicators": ["leaders"]}
    steps = [{"fault": "kill", "target": {"names": ["node-2"]}, "hold": "2s"}]
    write_scenarios({"always": "leaders"}, indicators=indicators, steps=steps, steady_state=steady)
    finding = simulate("")["always-leaders"]
    assert (finding.verdict, "before the system became steady" in finding.sentence) == ("pass", mentioned)


@pytest.mark.sample(2)
@pytest.mark.parametrize("kind", ["set", "log"])
@pytest.mark.parametrize("keys", [1, 3])
def test_each_key_gets_time_for_its_values_to_appear(monkeypatch, kind, keys):
    """The first read of a key is stale, and starts a repair that takes 3 s."""
    apply, first_read = WorkloadStore.apply, {}

    def repair_on_read(store, model, member, request, behaviour):
        reply = apply(store, model if request.value is not None else "set", member, request, behaviour)
        if request.value is not None or reply.outcome != "ok":
            return reply
        now = asyncio.get_running_loop().time()
        return Reply("ok", reply.value[:-2]) if now < first_read.setdefault(request.key, now) + 3 else reply

    monkeypatch.setattr(WorkloadStore, "apply", repair_on_read)
    write_scenarios({"consistent": "data"}, workload=make_workload(kind) | {"keys": keys})
    assert simulate("")["consistent-data"].verdict == "pass"


@pytest.mark.sample(2)
@pytest.mark.parametrize("kind", ["set", "log"])
@pytest.mark.parametrize("outcome", ["fail", "unknown"])
def test_an_early_read_shows_no_loss_if_no_later_one_succeeds(monkeypatch, kind, outcome):
    """The first answers lack values that may only be late."""
    apply, reads = WorkloadStore.apply, count()

    def answer_once(store, model, member, request, behaviour):
        reply = apply(store, model if request.value is not None else "set", member, request, behaviour)
        if request.value is not None or reply.outcome != "ok":
            return reply
        return Reply("ok", reply.value[:-9]) if next(reads) < 3 else Reply(outcome, error="unavailable")

    monkeypatch.setattr(WorkloadStore, "apply", answer_once)
    write_scenarios({"consistent": "data"}, workload=make_workload(kind))
    assert simulate("")["consistent-data"].verdict == "inconclusive"


@pytest.mark.sample(2)
@pytest.mark.parametrize("unknown", [0, 1, 3])
def test_an_unfinished_final_read_is_the_reason_despite_unknown_dequeues(monkeypatch, unknown):
    """The final read finds the queue empty once, and then fails until its time is up."""
    apply, during, final = WorkloadStore.apply, count(), count()

    def withhold(store, model, member, request, behaviour):
        if request.f != "dequeue":
            return apply(store, model, member, request, behaviour)
        if request.client.endswith("final"):
            return Reply("fail", error="busy") if next(final) else Reply("ok")
        return Reply("unknown", error="timeout") if next(during) < unknown else Reply("ok")

    monkeypatch.setattr(WorkloadStore, "apply", withhold)
    write_scenarios({"consistent": "data"}, workload=make_workload("queue"))
    finding = simulate("")["consistent-data"]
    assert (finding.verdict, finding.sentence) == ("inconclusive", "data: the final read did not finish")
    assert "rollback.within" in finding.hint


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("kind", "broken", "rollback", "verdict"),
    [
        ("register", "", {}, "pass"),
        ("register", "cas", {}, "fail"),
        ("set", "add", {}, "fail"),
        ("queue", "enqueue", {}, "fail"),
        ("set", "add", {"may_stay_bad": ["data"]}, None),
    ],
)
def test_each_kind_of_operation_must_succeed_after_the_rollback(monkeypatch, kind, broken, rollback, verdict):
    """One kind of operation is refused for ever from the middle of the fault on. The history stays consistent."""
    send, began = SimulatedClient.send, []

    async def refuse(client, member, request):
        began.append(asyncio.get_running_loop().time())
        is_refused = request.f == broken and began[-1] > began[0] + 5
        return Reply("fail", error="read-only") if is_refused else await send(client, member, request)

    monkeypatch.setattr(SimulatedClient, "send", refuse)
    write_scenarios({"consistent": "data"}, workload=make_workload(kind), rollback={"within": "3s", **rollback})
    finding = simulate("leader back after: 1s").get("verify-data")
    assert (finding and finding.verdict) == verdict
    assert verdict != "fail" or f"`{broken}` (read-only)" in finding.sentence
