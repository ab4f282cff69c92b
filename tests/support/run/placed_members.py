"""A simulated system whose members are placed on nodes and in zones."""

import asyncio

import pytest
from msgspec import structs

from meshkit_chaos.faults import Impose, Kill, Lift, Reading, Start
from meshkit_chaos.faults.conditions import Figure
from meshkit_chaos.plan import Placement
from meshkit_chaos.scenario.environment_kinds.registry import kind_of
from tests.support.run import virtual_runs
from tests.support.run.virtual_runs import (
    parse_test_environment,
    scenario_file_text,
    scenario_text,
)

PLACES = {"node-1": ("a", "z1", "db"), "node-2": ("b", "z2", "db"), "node-3": ("c", "z2", "proxy")}


class Cluster(virtual_runs._RewritingEnvironment):
    """Evicted members stay down, or start elsewhere after a second with ``moves``."""

    moves = False
    pods_left = 0

    def __init__(self, *given, **named):
        super().__init__(*given, **named)
        self.drained, self.started, self.read_zones = {}, {}, False

    async def placements(self, *, zones):
        self.read_zones |= zones
        return {
            name: Placement(node=node, zone=zone * zones, labels={"app": app}) for name, (node, zone, app) in PLACES.items()
        }

    def later(self, seconds, call):
        asyncio.get_running_loop().call_later(seconds, lambda: self.mesh.change(call, self._clock.monotonic_ns()))

    def running_since(self, member):
        return self.started.get(member)

    async def pull(self, call):
        if isinstance(call, Impose):
            self.drained[call.member] = call.layer
            await super().pull(Kill(call.member))
            if self.moves:
                self.later(1, Start(call.member))
                self.started[call.member] = self._clock.monotonic_ns() + 10**9
        elif isinstance(call, Lift):
            self.drained.pop(call.member, None)
        else:
            await super().pull(call)

    async def observe(self):
        states, reading = await super().observe(), Reading.of("drain-node", {Figure.PODS_ON_DRAINED_NODES: self.pods_left})
        return states | {
            name: structs.replace(states[name], conditions={layer: reading}) for name, layer in self.drained.items()
        }


@pytest.fixture
def nodes(monkeypatch):
    kind = type(kind_of(parse_test_environment()))
    monkeypatch.setattr(kind, "places_members", True)
    monkeypatch.setattr(kind, "supported_conditions", lambda *_: ("drain-node",))
    monkeypatch.setattr(virtual_runs, "_RewritingEnvironment", Cluster)


def text(fault, target, radius=2):
    steps = f"[{{fault: {fault}, target: {{{target}}}, hold: 6s}}]"
    objectives = "[{stay: one-leader, during: hold}]"
    return scenario_file_text(scenario_text(steps=steps, objectives=objectives, more=f"blast_radius: {{members: {radius}}}"))
