"""A later step that goes wrong does not hide a failure, because a rerun would then replace it."""

import httpx2
import pytest

from meshkit_chaos.verdict.journal import events as ev
from tests.support.run import virtual_runs
from tests.support.run.virtual_runs import Staged, run_virtual, scenario_file_text, scenario_text

INDICATORS = virtual_runs.INDICATORS + '  at-most-one: {promql: sum(etcd_server_is_leader), good: "<= 1"}\n'
FIRST = "{fault: pause, id: first, target: {names: [node-3]}, hold: 1s}"
KILL = "{fault: kill, id: later, target: {names: [node-2]}, hold: 3s}"
LATER_STEPS = {
    "no member has the role": ("{fault: kill, id: later, target: {role: leader}, hold: 3s}", {}),
    "it has no effect": (KILL, {"kill": "lies"}),
    "its action fails": (KILL, {"kill": "raises"}),
    "its action hangs": (KILL, {"kill": "hangs"}),
}


def run(folder, later, *, split_at, first=FIRST):
    """Run two faults. From the step ``split_at`` on, every member reports that it is the leader for two seconds."""
    step, misbehaviour = LATER_STEPS[later]
    began = {}

    def interfere(staged, entry):
        if isinstance(entry.event, ev.FaultIntended):
            began.setdefault(entry.event.node, staged.seconds)

    def pages(member, path, response, seconds):
        if path == "/metrics" and 0 < seconds - began.get(split_at, seconds) < 2:
            return httpx2.Response(200, text="etcd_server_is_leader 1\n")
        if path != "/metrics" and began:
            return httpx2.Response(200, json={"leader": "0", "header": {"member_id": member}})
        return response

    steps = f"[{first}, {{wait: 3s}}, {step}, {{wait: 3s}}]"
    text = scenario_file_text(scenario_text(steps=steps, objectives="[{always: at-most-one}]"), indicators=INDICATORS)
    return run_virtual(folder, text, staged=Staged(misbehaviour=misbehaviour, interfere=interfere, pages=pages)).verdict


def verdict_of(verdict, name):
    return next(one.verdict for one in verdict.findings if one.id == name)


@pytest.mark.parametrize("later", LATER_STEPS)
def test_a_failure_under_an_earlier_fault_stands(tmp_path, later):
    """The problem with the later step is still reported."""
    verdict = run(tmp_path, later, split_at="first")
    assert (verdict.verdict, verdict_of(verdict, "fault-bit-later")) == ("fail", "inconclusive")


@pytest.mark.parametrize("later", LATER_STEPS)
def test_without_a_failure_the_run_is_invalid(tmp_path, later):
    """The scenario did not test what it describes."""
    assert run(tmp_path, later, split_at="").verdict == "invalid"


def test_a_failure_that_a_broken_injection_may_have_caused_does_not_count(tmp_path):
    """Nobody knows what an action did that never returned."""
    verdict = run(tmp_path, "its action hangs", split_at="later")
    assert (verdict.verdict, verdict_of(verdict, "always-at-most-one")) == ("invalid", "fail")


def test_a_failure_does_not_count_if_no_fault_took_effect(tmp_path):
    """It shows nothing about the faults."""
    verdict = run(tmp_path, "it has no effect", split_at="first", first=FIRST.replace("pause", "kill"))
    assert verdict.verdict == "invalid"
