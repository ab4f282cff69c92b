"""Tests that summaries and gate threads treat all spellings of a branch as one branch."""

from itertools import permutations

import pytest
from msgspec import structs

from meshkit_chaos.notify.decisions.causes import short_hash
from meshkit_chaos.notify.decisions.gate import decide_gate
from tests.support.gate.gate_builders import NOW, make_decision, make_history, make_result
from tests.support.notify.notification_simulator import NotifySimulator, ScenarioSpec, make_routing

pytestmark = pytest.mark.parametrize(("first", "second"), list(permutations(("main", "origin/main", "refs/heads/main"), 2)))

SUMMARIES = "[{id: all, to: [chat], occasions: [summary]}]"


def store_under(world, thread):
    """Give the only notification the thread key that a released version derived."""
    (one,) = world.told
    action = structs.replace(one.action, thread=thread, key=one.action.key.replace(one.action.thread, thread))
    world.told = [structs.replace(one, action=action)]


@pytest.mark.parametrize("nightly", ["", "nightly: {branch: main}"])
@pytest.mark.parametrize("released", [False, True])
def test_a_night_has_one_summary(first, second, released, nightly):
    """The summary includes the other spelling's failure, and the next night is compared with it."""
    world = NotifySimulator(make_routing(routes=SUMMARIES, more=nightly))
    failed = world.came(0, ScenarioSpec("a", "fail"), branch=first)
    world.decided(*failed)
    if released:
        store_under(world, f"night:2026-10-01:{short_hash(first)}")
    assert world.decided(*failed) == ()
    (update,) = world.night(0.01, ScenarioSpec("b"), branch=second)
    assert (update.thread, update.message.tone) == (world.told[0].action.thread, "bad")
    (summary,) = world.night(1, ScenarioSpec("a"), branch=second)
    assert [one.heading for one in summary.message.sections] == ["passed again"]


@pytest.mark.parametrize("released", [False, True])
def test_a_branch_has_one_gate_thread(first, second, released):
    """The closed gate is reported once, and the opening is a reply to that message."""
    world = NotifySimulator()

    def check(verdict, branch):
        history = make_history(make_result(verdict))
        decision = structs.replace(make_decision(history), policy="p.yaml", subject={"commit": "c0ffee", "branch": branch})
        decision = structs.replace(decision, default_branch="main" if branch.endswith("main") else "")
        actions = decide_gate(decision, history=history, deliveries=world.told, routing=world.routing, now=NOW)
        world.take(actions)
        world.deliver(NOW)
        return [(one.occasion, one.thread) for one in actions]

    check("fail", first)
    if released:
        store_under(world, f"gate:{short_hash('p.yaml', [('version', ''), ('branch', first)])}")
    assert check("fail", second) == check("pass", "origin/release/1") == []
    assert check("pass", second) == [("gate-opened", world.told[0].action.thread)]
