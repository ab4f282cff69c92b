"""Seeded runs in which a member ends by itself, or a request load does not recover, with the causes that must be reported.

python tests/support/ground_truth/truth_endings.py 0 2000     checks a range of seeds
"""

import asyncio
import json
import math
import sys
from dataclasses import dataclass
from random import Random

from meshkit_chaos.faults import Start
from meshkit_chaos.plan import capabilities_of, make_plan
from meshkit_chaos.scenario.loading import load_environment, load_scenarios
from meshkit_chaos.slo.workload import Reply
from meshkit_chaos.verdict.journal import events as ev
from tests.support.ground_truth.truth_cases import MEMBERS, URL, Case
from tests.support.ground_truth.truth_system import TrueSystem
from tests.support.ground_truth.truth_virtual import run_case

WITHIN, HOLD, SLOW, TIMEOUT = 12, 4, 0.6, 2
KILLED, TERMINATED = 137, 143
LIMITS = (
    {"failed": 0},
    {"failed": 3},
    {"failed": "10%"},
    {"failed": "1%"},
    {"failed": "40%"},
    {"latency": "300ms", "percentile": 90},
)
SYMPTOMS = ("errors", "hangs", "every other request", "slow", "stuck four seconds in five", "one member")


@dataclass(frozen=True, kw_only=True)
class Ending:
    """What happens besides the kill of node-1. Times are seconds.

    node-2 exits with ``code`` at ``exit_after`` from the injection, and its platform may restart it. The load shows a
    ``symptom`` from the revert until ``recovers_after``, unless it ``never_worked``.
    """

    seed: int
    code: int | None
    exit_after: float
    is_restarted: bool
    may_exit: str
    rate: int
    limit: dict
    symptom: str
    recovers_after: float
    never_worked: bool
    may_stay_bad: bool

    @property
    def causes(self):
        """The ids of the findings, other than objectives, that must fail the run."""
        crashed = self.code not in (None, KILLED, TERMINATED) and not self.may_exit
        breaks_limit = self.symptom != "slow" or "latency" in self.limit
        unrecovered = self.recovers_after > WITHIN and breaks_limit and not (self.may_stay_bad or self.never_worked)
        unrecovered = unrecovered and not (self.code in (KILLED, TERMINATED) and not self.may_exit)  # that excuses it
        return {*["member-died-node-2"] * crashed, *["verify-traffic"] * unrecovered}

    @property
    def verdict(self):
        if self.never_worked:
            return "invalid"
        if self.causes:
            return "fail"
        return "inconclusive" if self.code is not None and not self.may_exit else "pass"


def ending_of(seed):
    rng = Random(f"ending/{seed}")
    return Ending(
        seed=seed,
        code=rng.choice([None, None, None, None, 0, 1, 134, 139, KILLED, TERMINATED]),
        exit_after=rng.uniform(0.05, HOLD + 1),
        is_restarted=rng.random() < 0.5,
        may_exit=rng.choice(["", "", "", "step", "environment"]),
        rate=rng.choice([30, 45, 70]),
        limit=rng.choice(LIMITS),
        symptom=rng.choice(SYMPTOMS),
        recovers_after=rng.choice([0, rng.uniform(0, 3), rng.uniform(3, WITHIN - 1), math.inf, math.inf, WITHIN + 20]),
        never_worked=rng.random() < 0.08,
        may_stay_bad=rng.random() < 0.15,
    )


class EndingSystem(TrueSystem):
    """A system with an ``ending``, which also answers the requests of a load."""

    ending: Ending
    reverted = math.inf
    requests = 0

    def read(self, entry):
        super().read(entry)
        if isinstance(entry.event, ev.FaultIntended) and self.ending.code is not None:
            self._loop.call_later(self.ending.exit_after, self._exit)
        if isinstance(entry.event, ev.RevertDone):
            self.reverted = self.now()

    def _exit(self):
        member = self.members_by_name["node-2"]
        member.up, member.starts = self.ending.is_restarted, member.starts + 1

    async def pull(self, call):
        if call == Start("node-2"):
            self.members_by_name["node-2"].up = True
        else:
            await super().pull(call)

    async def last_exit(self, member):
        return ev.MemberExit(code=self.ending.code, output=f"last output: {member} ends")

    def open_workload_client(self, workload):
        return LoadClient(self)


@dataclass
class LoadClient:
    system: EndingSystem

    async def prepare(self):
        pass

    async def send(self, member, request):
        system, ending = self.system, self.system.ending
        system.requests += 1
        since = system.now() - system.reverted
        symptom = "errors" if ending.never_worked else ending.symptom if 0 <= since < ending.recovers_after else ""
        fails = {"errors": True, "every other request": system.requests % 2, "stuck four seconds in five": since % 5 < 4.2}
        fails["one member"] = member == "node-3" and system.requests % 8
        await asyncio.sleep({"hangs": 3600, "slow": SLOW}.get(symptom, 0.01))
        return Reply("fail", error="status 500") if fails.get(symptom) else Reply("ok")

    async def close(self):
        pass


def _plan(ending):
    environment = {
        "version": 1,
        "name": "true-system",
        "kind": "process",
        "members": {"count": len(MEMBERS), "name": "node-${index}"},
        "ports": ["http"],
        "command": ["never-started"],
        "metrics": {"url": f"{URL}/metrics"},
        **({"may_exit": ["node-[23]"]} if ending.may_exit == "environment" else {}),
    }
    kill = {"fault": "kill", "target": {"names": ["node-1"]}, "hold": f"{HOLD}s"}
    scenario = {
        "id": "case",
        "title": f"Seed {ending.seed}",
        "steady_state": {"for": "1600ms", "indicators": ["ok"]},
        "rollback": {"within": f"{WITHIN}s", **({"may_stay_bad": ["traffic"]} if ending.may_stay_bad else {})},
        "steps": [kill | ({"may_exit": ["node-2"]} if ending.may_exit == "step" else {}), {"wait": "1500ms"}],
        # Every load meets this objective, so only the verification can find that it has not recovered.
        "objectives": [{"serve": "traffic", "during": "hold", **ending.limit}],
    }
    document = {
        "version": 1,
        "environment": "system.yaml",
        "indicators": {"ok": {"probe": {"http": {"url": f"{URL}/health"}, "every": "500ms"}}},
        "workloads": {
            "traffic": {"model": "requests", "rate": ending.rate, "timeout": f"{TIMEOUT}s", "http": {"url": f"{URL}/"}}
        },
        "scenarios": [scenario],
    }
    described = load_environment(json.dumps(environment).encode(), path="system.yaml").value
    loaded = load_scenarios(json.dumps(document).encode(), path="case.yaml", environment=described)
    assert loaded.value is not None, loaded.problems
    return make_plan(loaded.value.scenarios[0], described, capabilities_of(described), seed=ending.seed)


def check_ending(ending):
    """Run a case, and describe how its result differs from the truth, or return an empty string."""
    times = {"interval": 0.5, "timeout": 0.5, "latency": 0.01, "stop_time": 0, "boot_time": 0.2}
    case = Case(
        seed=ending.seed, source="probe", need="any", counter="", steps=(), objectives=(), outages=(), troubles=(), **times
    )
    verdict = run_case(case, _plan(ending), type("System", (EndingSystem,), {"ending": ending})).verdict
    failed = {found["id"] for found in verdict["findings"] if found["verdict"] == "fail" and found["about"] != "objective"}
    if (verdict["verdict"], failed, verdict["environment"]) == (ending.verdict, ending.causes, "clean"):
        return ""
    problems = [found["sentence"] for found in verdict["findings"] if found["verdict"] != "pass"]
    return f"{ending}: {verdict['verdict']} instead of {ending.verdict} with {ending.causes or 'no cause'}: {problems}"


if __name__ == "__main__":
    wrong = list(filter(None, map(check_ending, map(ending_of, range(*map(int, sys.argv[1:]))))))
    sys.stdout.write("\n".join([*wrong, f"wrong: {len(wrong)}\n"]))
    sys.exit(bool(wrong))
