"""Tests of request loads in whole runs: their schedule, their verdicts, and the commands that handle them."""

import json
import sys
from dataclasses import replace
from pathlib import Path

import pytest
import yaml
from msgspec import structs

from meshkit_chaos.report.charts.request_load import load_plots
from meshkit_chaos.run.campaign import choose_next_run
from meshkit_chaos.scenario.model import Repeats
from meshkit_chaos.verdict import evaluation
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.reader import read_record
from meshkit_chaos.verdict.journal.record import Cause, fault_windows
from meshkit_chaos.verdict.journal.requests import LoadRequest
from meshkit_chaos.verdict.objectives.request_load import judge_serve, requests_of
from meshkit_chaos.verdict.record_prefix import cut_at
from tests.support.run.in_process_cli import command
from tests.support.run.load_scenarios import KILL, MEMBERS, MS, build_file, build_scenario, project

__all__ = ["project"]  # fixtures


def simulate(*arguments, **options):
    """Run the scenario in the simulator, and return the exit code and the record."""
    assert command("init", "--simulated").code == 0
    Path("chaos-scenarios.yaml").write_text(build_file(*arguments, **options))
    return command("run", "--out", "out").code, read_record(Path("out/runs/trial/001"))


@pytest.fixture(scope="module")
def record(tmp_path_factory):
    """A run in which 200 requests were sent during the hold, and all succeeded."""
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(tmp_path_factory.mktemp("run"))
        patch.setenv("MESHKIT_CHAOS_STATE", str(Path("state").resolve()))
        code, recorded = simulate()
    assert code == 0
    return recorded


def judge(record, limits, *changes, causes=None):
    """Evaluate limits on the hold, after its first requests got these outcomes, latencies and delays in ms."""
    objective = build_scenario(limits | {"during": "hold"}).objectives[0]
    held = requests_of(record, objective)
    assert len(held) == 200
    changed = [
        LoadRequest(one.start, outcome, "why", latency * MS, delay * MS)
        for one, (outcome, latency, delay) in zip(held, changes, strict=False)
    ]
    record = replace(record, requests={"traffic": [*changed, *held[len(changed) :]]})
    if causes:
        record.cached("causes", lambda: causes)
    return judge_serve(record, objective)


ERROR, TIMEOUT, UNKNOWN, UNSENT = ("error", 1, 0), ("timeout", 1000, 0), ("unknown", 1, 0), ("unsent", 0, 0)
SLOW, DELAYED = ("ok", 301, 0), ("ok", 400, 150)


@pytest.mark.parametrize(
    ("limits", "changes", "verdict"),
    [
        ({}, [], "pass"),
        ({}, [ERROR], "fail"),
        ({}, [UNKNOWN], "inconclusive"),
        ({}, [UNKNOWN, UNSENT, TIMEOUT], "fail"),
        ({}, [("unsent", 600, 600), TIMEOUT], "inconclusive"),
        ({}, [("unsent", 600, 600), ERROR], "fail"),
        ({}, [DELAYED], "pass"),
        ({"failed": 2}, [ERROR] * 2, "pass"),
        ({"failed": 2}, [ERROR] * 3, "fail"),
        ({"failed": "1%"}, [ERROR, UNKNOWN], "pass"),
        ({"failed": "1%"}, [ERROR] * 3, "fail"),
        ({"failed": "50%"}, [UNSENT], "inconclusive"),
        ({"failed": "0.1%"}, [], "inconclusive"),
        ({"latency": "300ms"}, [SLOW, ERROR], "pass"),
        ({"latency": "300ms"}, [SLOW, SLOW, ERROR], "fail"),
        ({"latency": "300ms"}, [ERROR] * 200, "fail"),
        ({"latency": "300ms"}, [DELAYED] * 3, "inconclusive"),
        ({"latency": "200ms"}, [DELAYED] * 3, "fail"),
        ({"latency": "300ms", "percentile": 99.9}, [], "inconclusive"),
        ({"latency": "300ms", "percentile": 100}, [SLOW], "fail"),
        ({"latency": "300ms", "failed": 0}, [ERROR], "fail"),
    ],
)
def test_a_verdict_holds_whichever_way_the_doubts_fall(record, limits, changes, verdict):
    """Quick errors improve no percentile, the tool's trouble fails nothing, and too few requests do not pass."""
    assert judge(record, limits, *changes).verdict == verdict


@pytest.mark.parametrize(("change", "excused"), [(SLOW, True), (TIMEOUT, True), (ERROR, False)])
def test_a_stalled_machine_excuses_slowness_but_no_error(record, change, excused):
    """The stall overlaps the start of the hold. It is too short to have started an election."""
    start = fault_windows(record)[0].injected
    stall = ev.Entry(seq=0, t=start + 390 * MS, event=ev.RunnerStalled(since=start))
    again = ev.Entry(seq=0, t=start + 900 * MS, event=ev.RunnerStalled(since=start + 510 * MS))
    stalled = replace(record, entries=tuple(sorted([*record.entries, stall, again], key=lambda entry: entry.t)))
    finding = judge(stalled, {"latency": "300ms"}, *[change] * 3)
    assert (finding.verdict, bool(finding.excused)) == ("inconclusive" if excused else "fail", excused)


@pytest.mark.parametrize(("failed", "verdict"), [(0, "fail"), (1, "inconclusive")])
def test_a_fault_that_lasted_too_long_does_not_explain_the_first_error(record, failed, verdict):
    """It explains the second one."""
    overrun = Cause.lasting(0, record.entries[-1].t, "a step was slow", "overrun")
    assert judge(record, {"failed": failed}, ERROR, ERROR, causes=(overrun,)).verdict == verdict


@pytest.mark.parametrize(
    ("limits", "bad", "verdict", "following"),
    [
        ({"failed": 0}, [ERROR], "fail", "stop"),
        ({"failed": "10%"}, [ERROR] * 30, "fail", "stop"),
        ({"latency": "300ms", "percentile": 90}, [SLOW] * 30, "fail", "stop"),
        ({"failed": "10%"}, [ERROR] * 20, "inconclusive", "stop"),
        ({"latency": "300ms", "percentile": 90}, [SLOW] * 20, "inconclusive", "stop"),
        ({"failed": "10%"}, [], "inconclusive", "retry"),
    ],
)
def test_a_run_that_ended_early_fails_if_the_rest_could_not_have_helped(record, limits, bad, verdict, following):
    """The runner dies after 100 of the hold's 200 requests. A share that is over its limit so far is never retried."""
    scenario = build_scenario(limits | {"during": "hold"})
    cut = cut_at(record, fault_windows(record)[0].intended + 2000 * MS)
    sent = requests_of(cut, scenario.objectives[0])
    changed = [LoadRequest(one.start, outcome, "why", took * MS, 0) for one, (outcome, took, _) in zip(sent, bad, strict=False)]
    cut = replace(cut, requests={"traffic": [*changed, *sent[len(changed) :]]})
    found = judge_serve(cut, scenario.objectives[0])
    run = structs.replace(evaluation.judge(cut), findings=(found,), verdict=found.verdict, busy=True, environment="clean")
    assert (found.verdict, choose_next_run(Repeats(), [run], retries=2, had_neighbours=True)) == (verdict, following)


def test_the_hold_includes_the_requests_that_the_injection_met(record):
    """One was in progress when the injection began, and one had ended before."""
    start, objective = fault_windows(record)[0].intended, build_scenario({"during": "hold"}).objectives[0]
    ended, met = LoadRequest(start - 20 * MS, "error", "why", MS, 0), LoadRequest(start - 10 * MS, "error", "why", 11 * MS, 0)
    assert requests_of(replace(record, requests={"traffic": [ended, met]}), objective) == [met]


def test_a_phase_without_requests_does_not_pass(record):
    """That is also the result if the stored requests are damaged."""
    assert judge_serve(replace(record, requests={}), build_scenario().objectives[0]).verdict == "inconclusive"


def test_a_frozen_member_does_not_slow_the_load():
    """A third of the requests time out, and the report shows that during the fault only."""
    code, recorded = simulate({"during": "hold"}, MEMBERS, steps=[KILL | {"fault": "pause"}])
    facts = next(one for one in json.loads(Path("out/verdict.json").read_text())["runs"][0]["findings"] if "requests" in one)
    assert (code, facts["requests"]["sent"], 66 <= facts["requests"]["failed"] <= 67) == (1, 200, True)
    (window,) = fault_windows(recorded)
    for plot in load_plots(recorded):
        bad = [point for point in plot.points if point.state == "bad" and point.start > window.intended - 1000 * MS]
        assert plot.indicator in Path("out/report.html").read_text()
        assert all(window.intended <= point.end and point.start < window.reverted for point in bad)
        assert bad or "latency" in plot.indicator  # its threshold is the timeout


def test_the_hold_of_a_rolling_fault_covers_its_restarts():
    """Otherwise it would be only the pauses, in which nothing fails."""
    steps = [{"fault": "rolling-restart", "target": {"share": "100%"}}]
    _, recorded = simulate({"during": "hold"}, MEMBERS, steps=steps)
    held, windows = requests_of(recorded, recorded.started.plan.scenario.objectives[0]), fault_windows(recorded)
    assert len(held) == (windows[-1].reverted - windows[0].intended) // (20 * MS) + 1  # one was in progress


def test_shrink_handles_a_load():
    """It drops a needless step."""
    assert simulate({"failed": "5%"}, MEMBERS, steps=[{"wait": "1s"}, KILL])[0] == 1
    assert command("shrink", "out/runs/trial/001", "--out", "small").code == 0
    assert len(yaml.safe_load(Path("small/smallest.yaml").read_text())["scenarios"][0]["steps"]) == 1


def test_other_commands_handle_a_load():
    """``test`` scripts an outage, ``new`` adds a scenario on the load's indicator, and ``mutate`` has nothing to alter."""
    assert simulate({"latency": "300ms"})[0] == 0
    outage = {"scenario": "trial", "world": {"out of order": {"from": "1s", "for": "1s"}}, "expect": "fail"}
    tests = {"version": 1, "scenarios": "chaos-scenarios.yaml", "tests": [outage | {"world": {}, "expect": "pass"}, outage]}
    Path("chaos-scenarios.test.yaml").write_text(yaml.safe_dump(tests))
    added = command("new", "other", "--fault=kill", "--target=role=leader", "--slo=served within 5s")
    assert (added.code, command("test").code) == (0, 0), added.err
    assert command("mutate", "out").code == 2


def test_real_processes_refuse_requests_while_they_are_down():
    """Only the killed member's half of the requests fails."""
    address = ["${member.host}", "${member.port.client}"]
    environment = {"version": 1, "name": "web", "kind": "process", "members": ["a", "b"], "ports": ["client"], "ready": MEMBERS}
    Path("web.yaml").write_text(json.dumps(environment | {"command": [sys.executable, "-m", "http.server", "-b", *address]}))
    steps = [{"fault": "kill", "target": {"count": 1}, "hold": "2s"}]
    Path("chaos-scenarios.yaml").write_text(build_file({"during": "hold"}, MEMBERS, steps=steps, environment="web.yaml"))
    assert command("run", "--out", "out").code == 1
    recorded = read_record(Path("out/runs/trial/001"))
    held = requests_of(recorded, recorded.started.plan.scenario.objectives[0])
    assert 0.4 < sum(request.error == "connection refused" for request in held) / len(held) < 0.6


def test_repeated_requests_are_reported(record):
    """They succeeded, but the server had dropped their first attempt."""
    entries = tuple(
        structs.replace(entry, event=structs.replace(entry.event, repeated=14))
        if isinstance(entry.event, ev.WorkloadFinished)
        else entry
        for entry in record.entries
    )
    finding = judge(replace(record, entries=entries), {})
    assert (finding.verdict, "repeated 14 requests" in finding.sentence) == ("pass", True)
