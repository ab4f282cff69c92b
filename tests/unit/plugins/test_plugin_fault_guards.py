"""Tests the rules for the actions with which a plug-in's fault is injected and reverted."""

from contextlib import nullcontext
from dataclasses import replace
from types import SimpleNamespace

import pytest

from meshkit_chaos.faults import CATALOGUE, Join, Kill, Lift, Pause, Resume, Start, Stop, Unshape
from meshkit_chaos.faults.guards import guard_plugin_fault
from meshkit_chaos.verdict.journal.record import _open_window


@pytest.mark.parametrize(
    ("inject", "revert", "accepted"),
    [
        ([Kill], [Resume], False),
        ([Pause], [Start], False),
        ([Stop], [Resume], False),
        ([Kill, Start, Pause], [Start], False),
        ([Kill, Start, Pause], [Resume, Start], True),
        ([Pause, Kill], [Start], True),
        ([Pause], [Resume, Start, Kill], False),
        ([Pause], [Resume, Stop], False),
        ([Kill], [Start, Pause], False),
        ([Pause], [Kill, Start], True),
    ],
)
def test_a_revert_must_undo_each_action(inject, revert, accepted):
    """Otherwise the system would be blamed for a member that the plug-in left down or frozen."""
    fault = replace(
        CATALOGUE["pause"],
        inject=lambda aim: [action(aim.targets[0]) for action in inject],
        revert=lambda aim: [action(aim.targets[0]) for action in revert],
        pulls=("kill", "stop", "start", "pause"),
        undone_by=("start", "resume", "kill", "stop", "pause"),
    )
    with nullcontext() if accepted else pytest.raises(ValueError, match="must be undone with"):
        assert guard_plugin_fault(fault).inject(SimpleNamespace(targets=("a",)))


def guarded_fault(inject, revert):
    fault = replace(
        CATALOGUE["pause"], inject=lambda _: [one("a") for one in inject], revert=lambda _: [one("a") for one in revert]
    )
    return guard_plugin_fault(replace(fault, pulls=("kill", "stop", "start", "pause", "resume"), undone_by=("start", "kill")))


@pytest.mark.parametrize("inject", [[Pause, Kill], [Pause, Resume, Stop], [Kill, Start, Pause, Kill]])
def test_a_revert_resumes_a_member_that_an_interrupted_injection_left_frozen(inject):
    """The action that ends the freeze may never run, and ``Start`` does nothing for a frozen member."""
    fault, aim = guarded_fault(inject, [Start]), SimpleNamespace(targets=("a",))
    assert len(fault.inject(aim)) == len(inject)
    assert (fault.revert(aim), "resume" in fault.undone_by) == ((Resume("a"), Start("a")), True)


def test_an_injection_that_cannot_be_completed_or_interrupted_is_rejected():
    """A frozen member cannot stop gracefully, and a revert must start a member even if the injection does so too."""
    aim = SimpleNamespace(targets=("a",))
    with pytest.raises(ValueError, match="a is paused, so it cannot react to Stop"):
        guarded_fault([Pause, Stop], [Start]).inject(aim)
    fault = replace(CATALOGUE["pause"], inject=lambda _: [Kill("a"), Start("a")], pulls=("kill", "start"))
    with pytest.raises(ValueError, match="Kill on a must be undone with Start in the revert"):
        guard_plugin_fault(fault).inject(aim)


def test_a_revert_must_not_harm_another_member():
    """Even a restart there would exceed the blast radius."""
    undo = [Resume("a"), Kill("b"), Start("b")]
    fault = replace(
        CATALOGUE["pause"], inject=lambda _: [Pause("a")], revert=lambda _: undo, undone_by=("resume", "kill", "start")
    )
    with pytest.raises(ValueError, match="not a target"):
        guard_plugin_fault(fault).inject(SimpleNamespace(targets=("a",)))


@pytest.mark.parametrize("waits", [Start("a"), Join("a")])
@pytest.mark.parametrize(
    "frees", [Resume("a"), Unshape(member="a", layer="x"), Lift(member="a", condition="limit-cpu", layer="x")]
)
def test_a_revert_frees_a_member_before_it_waits_for_it(waits, frees):
    """A frozen or impaired member may never become ready, and the rest of the revert would then never run."""
    fault = guard_plugin_fault(replace(CATALOGUE["kill"], revert=lambda _: [waits, frees]))
    assert fault.revert(SimpleNamespace(targets=("a",))) == (frees, waits)


@pytest.mark.parametrize(
    ("actions", "only_restarts"),
    [
        ([Kill, Start], True),
        ([Kill, Start, Pause, Resume], True),
        ([Pause, Kill, Start], True),
        ([Kill, Start, Pause], False),
        ([Kill, Start, Stop], False),
    ],
)
def test_an_injection_is_a_restart_if_it_leaves_nothing_to_revert(actions, only_restarts):
    """This determines whether its recovery time counts from the new process or from the revert."""
    calls = tuple(action("a") for action in actions)
    intent = SimpleNamespace(node="n", fault="own", members=("a",), undo=(), deadline=9, calls=calls, may_exit=())
    assert _open_window(intent, 0).restarts == only_restarts
