"""Tests for faults that target a child process of a supervised member, and for custom actions."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from meshkit_chaos import conformance as kit
from meshkit_chaos.base.clock import SystemClock, ulid
from meshkit_chaos.base.errors import ChaosError
from meshkit_chaos.environments.commands.allowlist import build_allowlist, environment_commands
from meshkit_chaos.environments.commands.processes import MarkedProcess, read_argv
from meshkit_chaos.environments.kinds.process.environment import ProcessEnvironment
from meshkit_chaos.environments.protocol import Environment
from meshkit_chaos.faults import CATALOGUE, Aim, LeverCall, ParameterValue
from meshkit_chaos.slo import Duration
from tests.support.run.virtual_runs import parse_test_environment, parse_test_scenarios, scenario_file_text, scenario_text

SUPERVISED_ENVIRONMENT = """
version: 1
name: kept
kind: process
members: {count: 2, name: "node-${index}"}
command: [sh, -c, 'sleep 400 & while :; do sleep 300; sleep 0.05; done']
stop_within: 1s
"""
"""An environment in which each member is a supervisor that restarts its server, plus a helper process."""
SERVER: dict[str, ParameterValue] = {"process": "sleep", "arguments": "sleep 300"}
CUSTOM_ACTIONS_ENVIRONMENT = """
version: 1
name: operated
kind: process
members: {count: 2, name: "node-${index}"}
command: [sleep, "300"]
named_levers:
  drained:
    do: [touch, "${member.dir}/drained"]
    undo: [rm, -f, "${member.dir}/drained"]
    check: &drained {command: [test, -e, "${member.dir}/drained"]}
  idle: {do: ["true"], undo: ["true"], within: 1s, check: *drained}
  stuck: {do: [touch, "${member.dir}/drained"], undo: ["true"], within: 1s, check: *drained}
  always: {do: ["true"], undo: ["true"], check: {command: ["true"]}}
  switchover: {do: [touch, "${member.dir}/drained"], check: *drained}
"""
"""An environment with one working custom action and several broken ones."""
Work = Callable[[ProcessEnvironment], Awaitable[None]]


def test_only_used_custom_actions_need_permission() -> None:
    """A scenario needs permission for all commands of the custom actions that it uses, and for no others."""
    lab = parse_test_environment(CUSTOM_ACTIONS_ENVIRONMENT.replace("*drained", "{tcp: {address: 'localhost:1'}}"))
    indicators = "version: 1\nindicators: {up: {probe: {tcp: {address: 'localhost:1'}}}}\n"
    head = "id: one\ntitle: A lever is pulled\nsteady_state: {for: 1s, indicators: [up]}\n"

    def required_commands(step: str) -> set[str]:
        text = scenario_file_text(
            scenario_text(steps=f"[{step}]", objectives="[{recover: up, within: 5s}]", head=head), indicators=indicators
        )
        return {use.where for use in environment_commands(lab, used_by=parse_test_scenarios(text, lab).scenarios)}

    assert required_commands("{fault: kill, target: {count: 1}, hold: 1s}") == set()
    idle = "{fault: lever, target: {count: 1}, with: {name: idle}, hold: 1s}"
    assert (
        required_commands(idle)
        == required_commands(f"{{repeat: 2, steps: [{idle}]}}")
        == {f"environment operated, action idle, {key}" for key in ("do", "undo")}
    )


def prepare_environment(folder: Path, text: str) -> ProcessEnvironment:
    """Prepare the environment described by ``text``, with all of its commands allowed."""
    description = parse_test_environment(text)
    may_run = build_allowlist(environment_commands(description))
    marker = ulid(SystemClock())
    return ProcessEnvironment.prepare(folder, description, environment_id="acts", marker=marker, overrides={}, may_run=may_run)


@pytest.fixture
def deployed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[[str, Work], None]:
    """Return a function that deploys an environment, runs ``work`` and checks that teardown leaves nothing."""
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))

    def execute(text: str, work: Work) -> None:
        environment = prepare_environment(tmp_path / "environment", text)

        async def whole() -> None:
            try:
                await environment.deploy()
                await work(environment)
            finally:
                assert await environment.teardown() == ()
                await environment.close()

        asyncio.run(whole())

    return execute


def make_aim(**parameters: ParameterValue) -> Aim:
    nodes = ("node-1", "node-2")
    return Aim(node="it", targets=nodes[:1], members=nodes, parameters=parameters, lasting=Duration.parse("1m"))


def find_servers(environment: ProcessEnvironment, member: str = "node-1") -> list[MarkedProcess]:
    """Return the member's server processes, without their supervisor."""
    found = environment._processes.running()[member]
    return [process for process in found if read_argv(process.pid) == ("sleep", "300")]


async def wait_for_server(environment: ProcessEnvironment) -> None:
    """Wait until the first member's server is running."""
    while not find_servers(environment):  # noqa: ASYNC110  # external processes offer no event to await
        await asyncio.sleep(0.01)


@pytest.mark.parametrize("kind", ["kill", "stop", "pause"])
def test_fault_hits_child_process_but_not_supervisor(deployed: Callable[[str, Work], None], kind: str) -> None:
    """The server is killed or paused, the supervisor and the other member are untouched, and the revert restores it."""
    aim = make_aim(**SERVER)
    fault = CATALOGUE[kind].given(aim.parameters)

    async def work(environment: ProcessEnvironment) -> None:
        await wait_for_server(environment)
        before, (server,) = await environment.observe(), find_servers(environment)
        for call in fault.inject(aim):
            await environment.pull(call)
        after = await environment.observe()
        assert fault.effect(aim, "node-1", before, after) is None
        assert after["node-1"].identity == before["node-1"].identity
        assert after["node-1"].up
        assert not after["node-1"].paused
        assert after["node-2"] == before["node-2"]
        now = [one for one in find_servers(environment) if one.identity == server.identity]
        assert [one.stopped for one in now] == ([True] if kind == "pause" else [])
        for call in fault.revert(aim):
            await environment.pull(call)
        assert (await environment.observe())["node-1"].conditions == {}
        assert [one.stopped for one in find_servers(environment)] == [False]

    deployed(SUPERVISED_ENVIRONMENT, work)


@pytest.mark.parametrize(
    ("parameters", "said"),
    [
        ({"process": "postgres"}, "no process of node-1 matches postgres"),
        ({"process": "sleep"}, "2 processes of node-1 match sleep"),
        ({"process": "sh"}, "matches only the main process of node-1"),
        ({"process": "sleep", "arguments": "500"}, "no process of node-1 matches sleep and the pattern '500'"),
    ],
)
def test_ambiguous_process_selector_is_rejected(
    deployed: Callable[[str, Work], None], parameters: dict[str, ParameterValue], said: str
) -> None:
    """A selector that matches no process, several processes or only the supervisor is rejected without killing any."""
    aim = make_aim(**parameters)

    async def work(environment: ProcessEnvironment) -> None:
        await wait_for_server(environment)
        before = environment._processes.running()
        (call,) = CATALOGUE["kill"].given(aim.parameters).inject(aim)
        with pytest.raises(ChaosError, match=said):
            await environment.pull(call)
        assert environment._processes.running() == before

    deployed(SUPERVISED_ENVIRONMENT, work)


def test_revert_restarts_member_if_child_is_not_restarted(
    deployed: Callable[[str, Work], None], monkeypatch: pytest.MonkeyPatch
) -> None:
    """If no supervisor restarts the killed child process, the revert restarts the whole member."""
    monkeypatch.setattr("meshkit_chaos.environments.actions.child_processes._RESTART_TIMEOUT", Duration.parse("100ms"))
    aim = make_aim(arguments="sleep 300")
    fault = CATALOGUE["kill"].given(aim.parameters)

    async def work(environment: ProcessEnvironment) -> None:
        await wait_for_server(environment)
        before = await environment.observe()
        for call in (*fault.inject(aim), *fault.revert(aim)):
            await environment.pull(call)
        after = await environment.observe()
        assert after["node-1"].up
        assert after["node-1"].identity != before["node-1"].identity
        await wait_for_server(environment)

    deployed(
        SUPERVISED_ENVIRONMENT.replace(
            "sleep 400 & while :; do sleep 300; sleep 0.05; done", "sleep 300 & while :; do sleep 400; done"
        ),
        work,
    )


def test_custom_action_is_applied_and_undone(deployed: Callable[[str, Work], None]) -> None:
    """The action's check confirms both the action and its undo, and only the target member changes."""
    aim, fault = make_aim(name="drained"), CATALOGUE["lever"]

    async def work(environment: ProcessEnvironment) -> None:
        before = await environment.observe()
        for call in fault.inject(aim):
            await environment.pull(call)
        after = await environment.observe()
        assert fault.effect(aim, "node-1", before, before) is not None
        assert fault.effect(aim, "node-1", before, after) is None
        assert after["node-2"] == before["node-2"]
        for call in fault.revert(aim):
            await environment.pull(call)
        assert await environment.observe() == before

    deployed(CUSTOM_ACTIONS_ENVIRONMENT, work)


@pytest.mark.parametrize(
    ("lever", "said"),
    [
        ("idle", "its check fails"),
        ("always", "already succeeds for node-1 before the action runs, so the check cannot show that the action took effect"),
        ("unknown", "has no custom action 'unknown'"),
    ],
)
def test_unverifiable_custom_action_is_an_error(deployed: Callable[[str, Work], None], lever: str, said: str) -> None:
    """A successful exit code is not enough: the action must exist, and its check must go from failing to passing."""

    async def work(environment: ProcessEnvironment) -> None:
        (call,) = CATALOGUE["lever"].inject(make_aim(name=lever))
        with pytest.raises(ChaosError, match=said):
            await environment.pull(call)

    deployed(CUSTOM_ACTIONS_ENVIRONMENT, work)


def test_ineffective_undo_is_detected(deployed: Callable[[str, Work], None]) -> None:
    """If the undo command changes nothing, the revert fails and the member's state still lists the action."""
    aim, fault = make_aim(name="stuck"), CATALOGUE["lever"]

    async def work(environment: ProcessEnvironment) -> None:
        for call in fault.inject(aim):
            await environment.pull(call)
        (undo,) = fault.revert(aim)
        with pytest.raises(ChaosError, match="its check still succeeds"):
            await environment.pull(undo)
        assert list((await environment.observe())["node-1"].conditions) == ["it"]

    deployed(CUSTOM_ACTIONS_ENVIRONMENT, work)


CASES: dict[str, tuple[str, str, dict[str, ParameterValue]]] = {
    "one process killed": (SUPERVISED_ENVIRONMENT, "kill", SERVER),
    "one process stopped": (SUPERVISED_ENVIRONMENT, "stop", SERVER),
    "one process frozen": (SUPERVISED_ENVIRONMENT, "pause", SERVER),
    "a lever": (CUSTOM_ACTIONS_ENVIRONMENT, "lever", {"name": "drained"}),
}


@asynccontextmanager
async def open_nothing() -> AsyncIterator[Environment]:
    """Stand in for an environment in a case that is only used to list the conformance checks."""
    raise AssertionError
    yield


FAULT_CHECKS = kit.checks(kit.Case(open=open_nothing, fault=CATALOGUE["kill"], elsewhere=lambda _, __: asyncio.sleep(0)))


@pytest.mark.parametrize("check", FAULT_CHECKS, ids=str)
@pytest.mark.parametrize("name", CASES)
def test_actions_pass_conformance_checks(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str, check: kit.Check) -> None:
    """Like every fault, these faults are observable and can be reverted from any state, even by another process."""
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    text, kind, parameters = CASES[name]
    folder = tmp_path / "environment"

    @asynccontextmanager
    async def opened() -> AsyncIterator[Environment]:
        environment = prepare_environment(folder, text)
        try:
            await environment.deploy()
            if text == SUPERVISED_ENVIRONMENT:
                await wait_for_server(environment)
            yield environment
        finally:
            await environment.teardown()
            await environment.close()

    async def elsewhere(environment: Environment, calls: tuple[LeverCall, ...]) -> None:
        del environment
        await kit.undo_elsewhere(folder, calls)

    fault = CATALOGUE[kind].given(parameters)
    kit.hold(check, kit.Case(open=opened, elsewhere=elsewhere, fault=fault, parameters=parameters))
