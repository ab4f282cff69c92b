"""A simulated system in virtual time whose actions can fail, falsely report success or take effect late.

Each action has a list of behaviours for its successive calls. The last behaviour repeats for ever.
"""

import asyncio
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from msgspec import structs

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.simulated.environment import SimulatedEnvironment
from meshkit_chaos.environments.kinds.simulated.virtual_time import VirtualClock, VirtualTimeLoop, run_in_virtual_time
from meshkit_chaos.faults import Kill, LeverCall, LeverName, MemberState, Start, lever_name
from meshkit_chaos.plan import Plan
from meshkit_chaos.run.engine.single_run import RunSetup, run_once
from meshkit_chaos.run.targets.per_run import build_sampler
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.evaluation import judge
from meshkit_chaos.verdict.journal.reader import read_record
from tests.support.run.virtual_runs import RUN, FinishedRun, Staged, plan_of

REFUSED = "connection refused"
ATTACHED_LAG = Duration.parse("30s")


@dataclass(frozen=True, kw_only=True)
class ActionBehaviour:
    """How one call behaves. ``says`` is the command's result, and ``acts`` the seconds until its effect, or None for never."""

    says: Literal["well", "failed", "nothing"] = "well"
    acts: float | None = 0.0


WORKS = ActionBehaviour()
FAILS = ActionBehaviour(says="failed", acts=None)
LIES = ActionBehaviour(acts=None)


@dataclass(frozen=True, kw_only=True)
class Deploy:
    """A rollout of another build to these members by a third party."""

    members: tuple[str, ...]


class UnreliableMesh(SimulatedEnvironment):
    """A simulated ``Environment`` with scripted action behaviours, which records every call."""

    def __init__(self, plan: Plan, clock: VirtualClock, moods: Mapping[LeverName, tuple[ActionBehaviour, ...]]) -> None:
        super().__init__(plan.environment, clock, marker=RUN)
        self._time = clock
        self._moods = {name: list(given) for name, given in moods.items()}
        self.pulled: list[str] = []
        self.doubted: set[str] = set()
        self.deployed: set[str] = set()

    def doubt(self, members: Collection[str]) -> None:
        self.doubted |= set(members)

    async def pull(self, call: LeverCall) -> None:
        name = lever_name(call)
        self.pulled.append(f"{name} {call.member}")
        moods = self._moods.get(name, [WORKS])
        mood = moods.pop(0) if len(moods) > 1 else moods[0]
        if mood.acts is not None:
            asyncio.get_running_loop().call_later(mood.acts, self._act, call)
            await asyncio.sleep(0 if mood.acts else 0.001)
        if mood.says == "nothing":
            await asyncio.Event().wait()
        if mood.says == "failed":
            raise EnvironmentProblem(f"the action {name} of {call.member} exited with code 1; last output: {REFUSED}")
        if mood is WORKS:
            await super().pull(call)

    async def observe(self) -> dict[str, MemberState]:
        seen = await super().observe()
        return {name: structs.replace(one, binary_digest="new") if name in self.deployed else one for name, one in seen.items()}

    def _act(self, call: LeverCall | Deploy) -> None:
        if not isinstance(call, Deploy):
            self.mesh.change(call, self._time.monotonic_ns())
            return
        self.deployed |= set(call.members)
        for member in call.members:
            self.mesh.change(Kill(member), self._time.monotonic_ns())
            self.mesh.change(Start(member), self._time.monotonic_ns())

    @property
    def states(self) -> dict[str, str]:
        return {
            name: "paused" if member.paused else "up" if member.up else "down" for name, member in self.mesh.members.items()
        }


def as_attached_plan(plan: Plan) -> Plan:
    """Return the same plan for an attached environment, whose actions are commands that may take effect late."""
    lab = structs.replace(plan.environment, kind="attached", lever_lag=ATTACHED_LAG, lever_timeout=Duration.parse("2s"))
    return structs.replace(plan, environment=lab)


def run_on_unreliable_mesh(
    folder: Path,
    text: str,
    moods: Mapping[LeverName, tuple[ActionBehaviour, ...]],
    *,
    meddle: Mapping[float, LeverCall | Deploy] | None = None,
    before: tuple[LeverCall, ...] = (),
) -> tuple[FinishedRun, UnreliableMesh]:
    """Run a scenario on an ``UnreliableMesh`` that is already up. ``meddle`` maps seconds to changes by a third party."""
    plan = as_attached_plan(plan_of(text))
    loop = VirtualTimeLoop()
    clock = VirtualClock(loop)
    mesh = UnreliableMesh(plan, clock, moods)

    async def work() -> None:
        await mesh.deploy()
        for call in before:
            mesh.mesh.change(call, clock.monotonic_ns())
        for seconds, call in (meddle or {}).items():
            loop.call_later(seconds, mesh._act, call)
        await run_once(make_run_request(plan, mesh, clock, folder), clock)
        await mesh.close()

    run_in_virtual_time(loop, work())
    record = read_record(folder)
    return FinishedRun(folder=folder, plan=plan, record=record, verdict=judge(record), staged=Staged()), mesh


def make_run_request(plan: Plan, mesh: UnreliableMesh, clock: VirtualClock, folder: Path) -> RunSetup:
    within_reach = structs.replace(plan, environment=structs.replace(plan.environment, kind="simulated"))
    return RunSetup(
        run=RUN,
        plan=plan,
        folder=folder,
        environment=mesh,
        deployed=False,
        environment_id="moody",
        environment_folder=str(folder),
        environment_class="simulated",
        subject={},
        repeat=1,
        make_sampler=lambda: build_sampler(within_reach, mesh, clock),
        watched=False,
    )
