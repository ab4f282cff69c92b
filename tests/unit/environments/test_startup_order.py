"""Tests for the order in which members and clients start, with scripted readiness in virtual time."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field

import pytest

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.process.startup import StartSteps, start_in_order
from meshkit_chaos.environments.kinds.simulated.virtual_time import VirtualTimeLoop, run_in_virtual_time
from meshkit_chaos.environments.state import MemberSpec
from meshkit_chaos.slo import Duration


def spec(name: str, *, client: bool = False, once: bool = False) -> MemberSpec:
    return MemberSpec(name=name, argv=(), env={}, folder="", log="", values={}, client=client, once=once)


@dataclass
class Mesh:
    """Fake members with scripted behaviour.

    ``ready`` takes a name and the names started so far, and returns the time at which that member is ready, or None. ``needs``
    maps a member to a client without which it exits immediately. ``started`` records each start and its time.
    """

    ready: Callable[[str, frozenset[str]], float | None]
    needs: dict[str, str] = field(default_factory=dict)
    started: list[tuple[str, float]] = field(default_factory=list)
    dead: set[str] = field(default_factory=set)

    def there(self) -> frozenset[str]:
        return frozenset(name for name, _ in self.started)

    async def start(self, one: MemberSpec) -> None:
        self.started.append((one.name, asyncio.get_running_loop().time() - 1000))
        self.dead.discard(one.name)
        if one.name in self.needs and self.needs[one.name] not in self.there():
            self.dead.add(one.name)

    async def until_ready(self, one: MemberSpec, spent: Duration) -> None:
        try:
            async with asyncio.timeout(30 - spent.seconds):
                while True:
                    if one.name in self.dead:
                        raise EnvironmentProblem(f"member {one.name} exited before it was ready")
                    after = self.ready(one.name, self.there())
                    if after is not None and asyncio.get_running_loop().time() - 1000 >= after:
                        return
                    await asyncio.sleep(0.1)
        except TimeoutError:
            raise EnvironmentProblem(f"member {one.name} was not ready") from None

    async def until_done(self, one: MemberSpec) -> None:
        await asyncio.sleep(2)

    def come_up(self, *specs: MemberSpec) -> dict[str, int]:
        """Start ``specs`` in order and return each one's start time in whole seconds."""
        steps = StartSteps(
            start=self.start,
            until_ready=self.until_ready,
            until_done=self.until_done,
            has_exited=lambda name: asyncio.sleep(0, name in self.dead),
        )
        run_in_virtual_time(VirtualTimeLoop(), start_in_order(specs, steps, within=Duration.parse("30s")))
        return {name: round(at) for name, at in self.started}


def test_clients_start_when_the_members_are_ready() -> None:
    """Clients start only after all members are ready, so that they find a responsive mesh."""
    mesh = Mesh(ready=lambda name, _: 4 if name == "m-2" else 0)
    assert mesh.come_up(spec("m-1"), spec("m-2"), spec("load", client=True)) == {"m-1": 0, "m-2": 0, "load": 4}


def test_clients_start_early_after_a_third_of_the_timeout() -> None:
    """If members are not ready after a third of their timeout, clients start anyway, as members may depend on them."""
    mesh = Mesh(ready=lambda name, there: 0 if name == "store" or "store" in there else None)
    assert mesh.come_up(spec("m-1"), spec("store", client=True)) == {"m-1": 0, "store": 10}


def test_member_that_exited_is_restarted_after_clients_start() -> None:
    """A member that exits because its store is missing is started again as soon as the store is up."""
    mesh = Mesh(ready=lambda *_: 0, needs={"m-1": "store"})
    mesh.come_up(spec("m-1"), spec("store", client=True))
    assert [name for name, _ in mesh.started] == ["m-1", "store", "m-1"]


def test_next_client_waits_for_one_shot_client_to_finish() -> None:
    """A client that uses the cluster starts only after the one-shot client that forms the cluster has finished."""
    mesh = Mesh(ready=lambda *_: 0)
    started = mesh.come_up(
        spec("m-1"), spec("store", client=True), spec("form", client=True, once=True), spec("l", client=True)
    )
    assert started == {"m-1": 0, "store": 0, "form": 0, "l": 2}


def test_readiness_timeout_includes_wait_before_clients(golden) -> None:
    """The time before the clients start counts, so a member that is never ready fails at the configured timeout."""
    mesh = Mesh(ready=lambda name, _: 0 if name == "load" else None)
    with pytest.raises(EnvironmentProblem) as raised:
        mesh.come_up(spec("m-1"), spec("load", client=True))
    assert str(raised.value) == golden
    assert mesh.started == [("m-1", 0), ("load", pytest.approx(10))]


def test_exited_member_without_clients_fails_immediately(golden) -> None:
    """Without a client that could help, a member that exits is not started again."""
    mesh = Mesh(ready=lambda *_: 0, needs={"m-1": "nobody"})
    with pytest.raises(EnvironmentProblem) as raised:
        mesh.come_up(spec("m-1"))
    assert str(raised.value) == golden
    assert len(mesh.started) == 1
