"""Tests that the conformance kit can fail: each deliberately broken environment or fault fails the expected check."""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest

from meshkit_chaos import conformance as kit
from meshkit_chaos.environments.kinds.simulated.environment import SimulatedEnvironment
from meshkit_chaos.environments.protocol import Environment
from meshkit_chaos.faults import CATALOGUE, Kill, LeverCall, MemberState, Pause, Resume, Shape, Start, lever_name
from tests.support.conformance.conformance_cases import run_in_new_virtual_loop, simulated, simulated_case

Defect = Callable[[SimulatedEnvironment], None]


def failed_checks(case: kit.Case) -> list[str]:
    """Return the names of the checks that the case fails."""
    names = []
    for check in kit.checks(case):
        try:
            kit.hold(check, case)
        except kit.Broken:
            names.append(str(check))
    return names


def with_defect(defect: Defect) -> kit.Case:
    @asynccontextmanager
    async def opened() -> AsyncIterator[Environment]:
        async with simulated() as environment:
            assert isinstance(environment, SimulatedEnvironment)
            defect(environment)
            yield environment

    return kit.Case(open=opened, run=run_in_new_virtual_loop, within_s=0.2)


def rewrite_actions(change: Callable[[SimulatedEnvironment, LeverCall], list[LeverCall]]) -> Defect:
    """Return a defect that runs the actions returned by ``change`` instead of the requested one."""

    def defect(environment: SimulatedEnvironment) -> None:
        true = environment.pull

        async def pull(call: LeverCall) -> None:
            for one in change(environment, call):
                await true(one)

        environment.pull = pull  # type: ignore[method-assign]  # the defect

    return defect


def ignore_actions(*names: str) -> Defect:
    return rewrite_actions(lambda _, call: [] if lever_name(call) in names else [call])


def hide_last_member(environment: SimulatedEnvironment) -> None:
    true = environment.observe

    async def observe() -> dict[str, MemberState]:
        seen = await true()
        return {name: seen[name] for name in list(seen)[:-1]}

    environment.observe = observe  # type: ignore[method-assign]  # the defect


def toggle_pause(environment: SimulatedEnvironment, call: LeverCall) -> list[LeverCall]:
    if isinstance(call, Pause) and call.member in environment.mesh.members and environment.mesh.members[call.member].paused:
        return [Resume(call.member)]
    return [call]


@pytest.mark.parametrize(
    ("defect", "rule"),
    [
        (ignore_actions("kill"), "levers act and are undone"),
        (ignore_actions("start"), "levers act and are undone"),
        (ignore_actions("resume"), "levers act and are undone"),
        (ignore_actions("unshape"), "levers act and are undone"),
        (rewrite_actions(toggle_pause), "levers act and are undone"),
        (
            rewrite_actions(lambda _, call: [call, Kill("node-3")] if isinstance(call, Kill) else [call]),
            "levers act and are undone",
        ),
        (
            rewrite_actions(lambda _, call: [Kill(call.member), call] if isinstance(call, Start) else [call]),
            "undoing nothing does nothing",
        ),
        (hide_last_member, "members are seen"),
        (rewrite_actions(lambda mesh, call: [call] if call.member in mesh.mesh.members else []), "unknown members are refused"),
    ],
)
def test_defective_environment_fails_a_check(defect: Defect, rule: str) -> None:
    """Each defect that real environments have had is caught by the expected check."""
    assert rule in failed_checks(with_defect(defect))


KILL, SLOW = CATALOGUE["kill"], CATALOGUE["latency"]


@pytest.mark.parametrize(
    ("fault", "rule"),
    [
        (replace(KILL, effect=lambda *_: None), "it is seen to bite"),
        (replace(KILL, effect=lambda *_: "never"), "it is seen to bite"),
        (replace(KILL, effect=lambda *_: ""), "it is seen to bite"),
        (replace(KILL, revert=lambda _: ()), "it does what it declares"),
        (replace(KILL, revert=lambda aim: (Resume(aim.targets[0]),)), "it does what it declares"),
        (replace(KILL, inject=lambda _: (Kill("node-1"), Kill("node-2"))), "it does what it declares"),
        (replace(KILL, pulls=("pause",)), "it does what it declares"),
        (replace(SLOW, toll=lambda *_: "nothing was lost"), "it is seen to bite"),
        (replace(SLOW, revert=lambda aim: SLOW.revert(replace(aim, node="another"))), "it is seen to bite"),
        (replace(SLOW, inject=lambda aim: tuple(_towards_all(call) for call in SLOW.inject(aim))), "it does what it declares"),
    ],
)
def test_defective_fault_fails_a_check(fault: kit.Case, rule: str) -> None:
    """A fault fails a check if its effect test is wrong, it is not reverted, or it does more than it declares."""
    case = replace(simulated_case("latency"), fault=fault, within_s=0.2)
    assert rule in failed_checks(case)


def _towards_all(call: LeverCall) -> LeverCall:
    assert isinstance(call, Shape)
    return Shape(member="node-1", towards=("node-3",), policy=call.policy, layer=call.layer, lasting=call.lasting)
