"""Helpers to inject every fault, alone and in pairs on one member, into any environment with the real executor.

A new fault is covered through its ``example``. ``PARAMETERS`` replaces examples whose limits these members would not reach or
survive.
"""

import asyncio
import json
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field

import yaml

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.environments.fingerprints import diff_fingerprints
from meshkit_chaos.environments.protocol import Environment
from meshkit_chaos.faults import CATALOGUE, Fault, ParameterValue
from meshkit_chaos.plan import AdjustNode, HoldNode, InjectNode, Plan, RevertNode
from meshkit_chaos.run.engine import messages as do
from meshkit_chaos.run.engine.faults import FaultExecutor
from meshkit_chaos.verdict.journal import events as ev
from tests.support.run.virtual_runs import plan_of

MEMBER = "node-1"
PARAMETERS: dict[str, dict[str, ParameterValue]] = {
    "cpu-pressure": {"share": "10%"},
    "memory-pressure": {"left": "8mb"},
    "io-pressure": {"operations": 4},
    "disk-full": {"left": "1mb"},
    "corrupt-file": {"path": "spare", "damage": "flip-bits"},
    "descriptors": {"left": 8},
    "packet-loss": {"loss": "50%"},
    "corruption": {"share": "50%"},
    "duplication": {"share": "50%"},
    "bandwidth": {"rate": "16kbit"},
    "request-delay": {"delay": "400ms"},
    "request-error": {"status": 503, "share": "80%"},
    "response-cut": {"share": "80%"},
}
_POLL_INTERVAL_S = 0.25
_MAX_EXTRA_POLLS = 80
"""How many extra polls a hold may take to see an effect, so that a slow machine only slows the test down."""
_SCENARIO = """
version: 1
environment: lab.yaml
indicators:
  up: {probe: {tcp: {address: "${member.host}:${member.port.client}"}}}
scenarios:
  - id: matrix
    title: Faults on one member
    steady_state: {for: 1s, indicators: [up]}
    rollback: {within: 30s}
    blast_radius: {members: 2}
    objectives: [{recover: up, within: 5s, disturbance: optional}]
    steps: """
WAIT = {"wait": "500ms"}
Step = Mapping[str, object]


@dataclass(frozen=True)
class Variant:
    """A fault of the catalogue with parameters."""

    kind: str
    parameters: Mapping[str, ParameterValue]

    def __str__(self) -> str:
        return "-".join([self.kind, *(name for name in ("process", "restart") if name in self.parameters)])

    @property
    def fault(self) -> Fault:
        return CATALOGUE[self.kind].given(self.parameters)

    @property
    def lasts(self) -> bool:
        """Whether the fault can stay active while other steps run."""
        return not self.fault.momentary and not self.fault.in_turn

    def step(self, name: str, **more: object) -> Step:
        return {"fault": self.kind, "id": name, "target": {"names": [MEMBER]}, "with": dict(self.parameters), **more}

    def brief(self, name: str) -> Step:
        return self.step(name) if self.fault.momentary else self.step(name, hold="500ms")


def variants() -> Iterator[Variant]:
    """Yield each kind of fault, and its variant that targets a single process."""
    for kind, fault in CATALOGUE.items():
        if fault.drains or kind == "upgrade":  # these environments have neither nodes nor a second version
            continue
        yield Variant(kind, PARAMETERS.get(kind, yaml.safe_load(fault.example)[0].get("with", {})))
        if fault.instead:
            yield Variant(kind, {"process": "sleep"})
    yield Variant("certificate-rotated", {"restart": True})


@dataclass(frozen=True)
class Sequence:
    """Steps, and the ids of those that must show no effect because their member never runs while they are active."""

    name: str
    steps: tuple[Step, ...]
    unproved: frozenset[str] = frozenset()

    def __str__(self) -> str:
        return self.name


def single_fault_sequences(among: Iterable[Variant]) -> Iterator[Sequence]:
    """Yield each fault by itself, and with a ramp of its first gradable parameter."""
    for one in among:
        yield Sequence(str(one), (one.brief("a"),))
        graded = [parameter for parameter in one.fault.parameters if parameter.has_degrees and parameter.name in one.parameters]
        if one.lasts and graded:
            half = graded[0].number(one.parameters[graded[0].name]) / 2
            end = graded[0].written(half // 1 if graded[0].type == "integer" else half)
            ramp = {"parameter": graded[0].name, "to": int(end) if end.isdecimal() else end, "over": "1s", "steps": 2}
            yield Sequence(f"{one} ramp", (one.step("a", ramp=ramp, hold="1s"),))


def fault_pair_sequences(among: Iterable[Variant]) -> Iterator[Sequence]:
    """Yield ``b`` inside ``a``, and ``b`` outlasting ``a``, for all faults that can be active on one member together."""
    everything = list(among)
    for a, b in ((a, b) for a in everything for b in everything if a.lasts and not a.fault.excludes(b.fault)):
        if a.fault.silences and (b.fault.momentary or b.parameters.get("restart") or "named-lever" in b.fault.pulls):
            continue  # these need a running member at the moment of the injection
        if a == b and "named-lever" in a.fault.pulls:
            continue
        if not a.fault.silences:
            yield Sequence(f"{b} inside {a}", (a.step("a"), WAIT, b.brief("b"), WAIT, {"revert": "a"}))
        elif b.fault.toll is not None and "shape" not in b.fault.pulls:
            yield Sequence(f"{b} inside {a}", (a.step("a"), b.brief("b"), {"revert": "a"}), unproved=frozenset({"b"}))
        if b.lasts:
            yield Sequence(f"{b} outlasts {a}", (a.step("a"), WAIT, b.step("b"), WAIT, {"revert": "a"}, WAIT, {"revert": "b"}))


def with_proxy(environment: str) -> str:
    """Return an environment file of ``busy_member.py`` in which the last member calls the target through a proxy."""
    address = f'PROXY: "${{proxy.{MEMBER}.host}}:${{proxy.{MEMBER}.port}}"'
    return environment.replace("env: {", f"env: {{{address}, ") + f"proxies: {{{MEMBER}: {{protocol: http}}}}\n"


def plan_sequence(sequence: Sequence, environment: str) -> Plan:
    return plan_of(_SCENARIO + json.dumps(sequence.steps), environment=environment)


@dataclass
class Outcome:
    """The nodes without evidence of an effect, the nodes that failed to inject or revert, and what was left changed."""

    unproved: dict[str, str] = field(default_factory=dict)
    failed: dict[str, str] = field(default_factory=dict)
    left: tuple[str, ...] = ()

    def record(self, event: ev.AnyEvent, *, sync: bool = False) -> None:
        del sync
        if isinstance(event, ev.FaultIntended):
            self.unproved[event.node] = "no effect was recorded"
        elif isinstance(event, ev.FaultFailed | ev.RevertFailed):
            self.failed[event.node] = event.reason
        elif isinstance(event, ev.EffectObserved) and not event.bit:
            self.unproved[event.node] = event.detail
        elif isinstance(event, ev.EffectObserved) and self.unproved.get(event.node) == "no effect was recorded":
            del self.unproved[event.node]


async def execute_plan(
    plan: Plan, environment: Environment, clock: Clock, *, hopeless: frozenset[str] = frozenset()
) -> Outcome:
    """Deploy, run the plan's nodes in order, and tear down. Do not wait for evidence of the nodes in ``hopeless``."""
    outcome = Outcome()
    actor = FaultExecutor(plan, environment, clock, emit=outcome.record, notify=lambda _: None)
    try:
        await environment.deploy()
        before = await environment.observe()
        for node in plan.nodes:
            if isinstance(node, InjectNode):
                await actor.inject(do.Inject(node.id, 2, frozenset(), frozenset({MEMBER})))
            elif isinstance(node, AdjustNode):
                await actor.adjust(node.id)
            elif isinstance(node, HoldNode):
                await _hold(actor, environment, node.lasting.seconds, hopeless)
            elif isinstance(node, RevertNode):
                await actor.revert(do.Revert(node.injection))
        outcome.left = diff_fingerprints(before, await environment.observe())
    finally:
        outcome.left += await environment.teardown()
        await environment.close()
    return outcome


async def _hold(actor: FaultExecutor, environment: Environment, seconds: float, hopeless: frozenset[str]) -> None:
    least = round(seconds / _POLL_INTERVAL_S)
    for looks in range(least + _MAX_EXTRA_POLLS):
        proofs = actor._active.proofs  # a run waits for a fixed time, which would make the test flaky
        silenced = any(proof.fault.silences and not proof.fault.momentary for proof in proofs.values())
        awaited = [proof for node, proof in proofs.items() if node not in hopeless and not silenced]
        if looks >= least and not any(proof.members[MEMBER].missing for proof in awaited):
            return
        await asyncio.sleep(_POLL_INTERVAL_S)
        revision = actor.revision
        actor.add_observation(revision, await environment.observe())
