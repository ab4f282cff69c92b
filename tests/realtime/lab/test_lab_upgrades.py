"""The verdicts of upgrades on real processes: versions, digests, data, and members that fail late."""

import json
import os
import re
import signal
import time
from pathlib import Path

import pytest

from meshkit_chaos.history.importing.values import deployed_executables, past_objectives
from meshkit_chaos.verdict.journal import events as ev
from tests.support.lab.lab_runs import assert_passed, wait_for
from tests.support.lab.versioned_servers import (
    ALL,
    BACK,
    ONE,
    OTHER,
    URL,
    add_set_workload,
    digest,
    starts,
    write_project,
)

SLOWLY = ALL | {"with": {"pause": "1s"}}


def test_members_keep_their_data_and_version_through_other_faults_and_roll_back(sandbox, tmp_path):
    """Both digests are recorded, and the result belongs to the new build even though the run ends with the old one."""
    restart = {"fault": "restart", "target": {"names": ["a"]}}
    write_project(tmp_path, {"from": OTHER | {"vars": {"mode": "old"}}}, ONE, restart, ALL, BACK)
    assert_passed(run := sandbox.run("trial"))
    assert starts(tmp_path, "a") == ["1 - old", "2 1 own", "2 2 own", "1 2 old"]
    assert starts(tmp_path, "b") == ["1 - old", "2 1 own", "1 2 old"]
    assert run.verdict().binaries == dict.fromkeys("ab", digest(tmp_path / "server.py"))
    assert run.verdict().upgraded_from == dict.fromkeys("ab", digest(tmp_path / "other.py"))
    assert [one.digest for one in deployed_executables(run.record())] == [digest(tmp_path / "server.py")]
    sandbox.gone(what="the run cleans up")


@pytest.mark.sample(1)
@pytest.mark.parametrize("old", [OTHER, {"vars": {"mode": "old"}}])
def test_the_same_digest_makes_the_run_invalid(sandbox, tmp_path, old):
    """No member is restarted."""
    write_project(tmp_path, {"from": old}, ALL, other="2")
    run = sandbox.run("trial", "--retries=0")
    assert (run.ended(), run.verdict().verdict) == (2, "invalid"), run.said()
    assert "the same digest" in run.said()
    assert len(starts(tmp_path, "a") + starts(tmp_path, "b")) == 2


def test_a_new_version_that_cannot_start_fails_as_the_new_build(sandbox, tmp_path):
    """The old build must not get the failure, although only it was ever seen running."""
    write_project(tmp_path, {"from": OTHER}, ALL, own="broken")
    run = sandbox.run("trial")
    assert run.ended() == 1, run.said()
    assert set(run.verdict().binaries.values()) == {digest(tmp_path / "server.py")}
    assert "this version cannot read the data" in (run.out / "report.html").read_text()
    cause, *_ = past_objectives(run.verdict())  # the gate quotes this
    assert "could not start with the new version" in cause.sentence
    assert [one.clean for one in run.events(ev.EnvironmentVerified)] == [False]


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("new", "objective", "steps", "verdict"),
    [
        ("cannot-mix", "recover", [ONE, {"wait": "1s"}, ALL], "inconclusive"),
        ("cannot-mix", "recover", [ONE, {"wait": "1s"}, BACK], "inconclusive"),
        ("cannot-mix", "recover", [SLOWLY], "inconclusive"),
        ("cannot-mix", "recover", [SLOWLY, {"wait": "2s"}, BACK], "inconclusive"),
        ("cannot-mix", "converge", [ONE, {"wait": "1s"}, ALL], "inconclusive"),
        ("cannot-mix", "stay", [ONE, {"wait": "1s"}, ALL], "inconclusive"),
        ("cannot-mix", "always", [ONE, {"wait": "1s"}, ALL], "inconclusive"),
        ("cannot-mix", "recover", [ONE, {"wait": "8s"}, ALL], "fail"),
        ("slow-after-a", "recover", [ONE, {"wait": "1s"}, SLOWLY], "pass"),
        ("2", "recover", [ONE, {"wait": "1s"}, SLOWLY], "pass"),
    ],
)
def test_the_rest_of_an_upgrade_does_not_count_as_a_recovery(sandbox, tmp_path, new, objective, steps, verdict):
    """A mixed cluster that never works is good again within the limit, once it is no longer mixed."""
    write_project(tmp_path, {"from": OTHER}, *steps, own=new, members=["a", "b", "c"])
    scenarios = json.loads((tmp_path / "chaos-scenarios.yaml").read_text())
    scenarios["indicators"]["up"]["probe"]["every"] = "200ms"
    limits = {"stay": {"during": "inject", "tolerate": "6s"}, "always": {"tolerate": "6s"}}
    limit = limits.get(objective, {"within": "6s", "disturbance": "optional"})
    scenarios["scenarios"][0]["objectives"] = [{objective: "up"} | limit]
    (tmp_path / "chaos-scenarios.yaml").write_text(json.dumps(scenarios))
    (run := sandbox.run("trial", "--retries=0")).ended(within=90)
    (finding,) = (one for one in run.verdict().findings if one.about == "objective")
    assert finding.verdict == verdict, finding
    assert ("may have ended the outage" in finding.sentence) == (verdict == "inconclusive")
    assert ("had not recovered from" in finding.sentence) == (new == "slow-after-a")


def test_an_old_version_that_cannot_start_is_named(sandbox, tmp_path):
    """The new version has not been tested, so it does not fail."""
    write_project(tmp_path, {"from": OTHER}, ALL, other="broken")
    run = sandbox.run("trial", "--retries=0")
    assert (run.ended(), run.verdict().verdict) == (2, "not-run"), run.said()
    assert "begins with the old version" in str(run.verdict().findings)


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("command", "verdict"),
    [
        (["env", "${var.mode}", "99"], "fail"),
        (["sh", "-c", "exec ${var.mode} 99"], "fail"),
        (["sh", "-c", "exec $(cat mode) 99"], "invalid"),
    ],
)
def test_a_failure_behind_a_wrapper_is_credited_to_the_program(sandbox, tmp_path, command, verdict):
    """If the command does not name the program, the upgrade is rejected, because the gate could miss its failure."""
    write_project(
        tmp_path,
        {"to": {"vars": {"mode": "/bin/false"}}},
        ALL,
        command=command,
        vars={"mode": "/bin/sleep"},
        ready={"command": ["true"]},
    )
    scenarios = json.loads((tmp_path / "chaos-scenarios.yaml").read_text())
    scenarios["indicators"]["up"] = {"probe": {"command": ["true", "${member.name}"]}}
    scenarios["scenarios"][0]["steady_state"]["for"] = "3s"
    (tmp_path / "chaos-scenarios.yaml").write_text(json.dumps(scenarios))
    run = sandbox.run("trial", "--allow-commands")
    run.ended(within=90)
    assert run.verdict().verdict == verdict, run.said()
    assert set(run.verdict().binaries.values()) == {digest(Path("/bin/false")) if verdict == "fail" else ""}


def share_values(folder: Path) -> None:
    for file in ("server.py", "other.py"):
        source = (folder / file).read_text().replace('else "values")', 'else starts + ".values")')
        (folder / file).write_text(source.replace('values.write_text(f"{values.read_text()} ', 'values.open("a").write(f" '))


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("version", "code", "message"), [("refuses-reads", 0, "data was not checked on a"), ("hides-values", 1, "(7 missing)")]
)
def test_the_final_read_shows_what_a_canary_does_not_return(sandbox, tmp_path, version, code, message):
    """The old member has every value. A replica may refuse reads, so that only gets a note."""
    write_project(tmp_path, {"to": OTHER}, ONE, {"wait": "2s"}, own="1", other=version)
    add_set_workload(tmp_path)
    share_values(tmp_path)
    run = sandbox.run("trial", "--retries", "0")  # a retry would find the shared values
    assert (run.ended(within=120), message in str(run.verdict().findings)) == (code, True), run.said()


@pytest.mark.sample(1)
@pytest.mark.parametrize(("members", "then"), [("a", []), ("a", [BACK]), ("ab", []), ("ab", [BACK])])
def test_a_new_version_that_refuses_every_write_cannot_pass(sandbox, tmp_path, members, then):
    """It loses none, but the workload has not tested it. Neither a rollback nor another member hides that."""
    write_project(tmp_path, {"to": OTHER}, ONE, {"wait": "8s"}, *then, own="1", other="read-only", members=[*members])
    add_set_workload(tmp_path)
    share_values(tmp_path)
    run = sandbox.run("trial", "--retries", "0")  # a retry would find the shared values
    assert run.ended(within=90) in (1, 2), run.said()  # the run fails if no write works at its end
    assert "either that version is broken" in str(run.verdict().findings)


@pytest.mark.sample(1)
@pytest.mark.parametrize(("steps", "after"), [([ONE], "a"), ([ALL], "[ab]"), ([ONE, {"wait": "8s"}, BACK], "a")])
def test_a_member_that_is_stranded_by_an_upgrade_cannot_pass(sandbox, tmp_path, steps, after):
    """Its peer accepts writes all the time. The stranded member may run either version."""
    write_project(tmp_path, {"to": OTHER}, *steps, {"wait": "8s"}, own="1", other="strands-peer")
    add_set_workload(tmp_path)
    share_values(tmp_path)
    run = sandbox.run("trial", "--retries", "0")  # a retry would find the shared values
    assert run.ended(within=90) == 2, run.said()
    assert re.search(f"b acknowledged no write (after the upgrade of {after}|with the new)", str(run.verdict().findings))


@pytest.mark.sample(1)
@pytest.mark.parametrize("step", [ONE, ALL, {"fault": "restart", "target": {"names": ["a"]}}])
def test_a_crash_during_the_final_read_cannot_pass(sandbox, tmp_path, step):
    """That read comes after the verification."""
    write_project(tmp_path, {"from": OTHER}, step, own="dies-on-read", members=["a"])
    add_set_workload(tmp_path)
    run = sandbox.run("trial")
    assert run.ended(within=90) in ({1} if step["fault"] == "upgrade" else {1, 2}), run.said()
    assert [one.member for one in run.events(ev.MemberDied)] == ["a"]


def test_a_new_version_that_exits_after_a_few_seconds_fails(sandbox, tmp_path):
    """The run waits for that, although its objective is decided earlier."""
    write_project(tmp_path, {"from": OTHER}, ALL, own="dies-later")
    scenarios = tmp_path / "chaos-scenarios.yaml"
    scenarios.write_text(scenarios.read_text().replace('"3s"', '"1s"'))
    run = sandbox.run("trial")
    assert run.ended() == 1, run.said()
    assert run.events(ev.StartFailed)


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("new", "then", "unready"),
    [
        ("turns-unready", [BACK], "a"),
        ("turns-unready", [], "a"),
        ("turns-unready", [{"fault": "restart", "target": {"names": ["a"]}}, BACK], "a"),
        ("harms-peer", [BACK], "b"),
        ("harms-peer", [ALL], "b"),
        ("briefly-unready", [BACK], ""),
    ],
)
def test_a_later_step_does_not_hide_an_unready_member(sandbox, tmp_path, new, then, unready):
    """The objective's own probe keeps passing."""
    write_project(
        tmp_path, {"from": OTHER}, ONE, {"wait": "3s"}, *then, own=new, ready={"http": {"url": URL + "ready"}, "within": "5s"}
    )
    run = sandbox.run("trial")
    assert run.ended(within=90) == (1 if unready else 0), run.said()
    assert (f"{unready} was no longer ready" in str(run.verdict().findings)) == bool(unready)


@pytest.mark.sample(1)
@pytest.mark.parametrize(("seconds", "verdict"), [(0.5, "fail"), (4, "inconclusive")])
def test_only_a_long_stall_of_the_runner_excuses_an_unready_member(sandbox, tmp_path, seconds, verdict):
    """The stall happens while the run waits for the member."""
    ready = {"http": {"url": URL + "ready"}, "within": "20s"}
    write_project(tmp_path, {"from": OTHER}, ONE, {"wait": "3s"}, BACK, own="turns-unready", ready=ready)
    run = sandbox.run("trial")
    wait_for(lambda: "waiting up to" in run.said(), within=60, what=run.said)
    runner = run.hang()
    time.sleep(seconds)  # the length of the stall
    os.kill(runner, signal.SIGCONT)
    run.ended(within=90)
    assert (bool(run.events(ev.RunnerStalled)), run.verdict().verdict) == (True, verdict), run.said()


@pytest.mark.sample(1)
@pytest.mark.parametrize("second", [{"fault": "kill", "hold": "1s"}, {"fault": "restart"}, {"fault": "stop", "hold": "1s"}])
def test_a_second_fault_does_not_hide_an_unready_member(sandbox, tmp_path, second):
    """The first fault may be the cause, so the result is inconclusive."""
    steps = ONE, {"fault": "restart", "target": {"names": ["b"]}}, {"wait": "3s"}, second | {"target": {"names": ["a"]}}, BACK
    write_project(
        tmp_path, {"from": OTHER}, *steps, own="turns-unready", ready={"http": {"url": URL + "ready"}, "within": "5s"}
    )
    run = sandbox.run("trial", "--retries=0")
    assert (run.ended(within=90), [one.during for one in run.events(ev.StartFailed)]) == (2, [("restart",)]), run.said()


def test_a_member_that_is_unready_under_another_fault_gives_no_verdict(sandbox, tmp_path):
    """The other fault may be the cause."""
    freeze = {"fault": "pause", "target": {"names": ["b"]}}
    write_project(tmp_path, {"from": OTHER}, freeze, ONE, {"wait": "3s"}, BACK, own="turns-unready", members=[*"abcde"])
    run = sandbox.run("trial", "--retries=0")
    run.ended(within=90)
    assert not run.events(ev.StartFailed)
    assert any(one.rules_out_pass for one in run.events(ev.ProblemNoted))
    assert run.verdict().verdict != "pass"
    assert "a was no longer ready" in run.said()
