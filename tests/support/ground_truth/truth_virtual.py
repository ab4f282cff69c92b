"""Run ground-truth cases in virtual time.

python tests/support/ground_truth/truth_virtual.py 0 20000     checks a range of seeds
python tests/support/ground_truth/truth_virtual.py 1234        explains one seed
"""

import json
import sys
import tempfile
from collections.abc import Iterable
from functools import cache
from pathlib import Path
from pprint import pformat

from meshkit_chaos.environments.kinds.simulated.virtual_time import VirtualClock, VirtualTimeLoop, run_in_virtual_time
from meshkit_chaos.environments.sampling.coordinator import Sampler
from meshkit_chaos.plan import Plan, capabilities_of, make_plan
from meshkit_chaos.run.engine.single_run import RunSetup, run_once
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.loading import load_environment, load_scenarios
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.json_codec import to_plain_data
from meshkit_chaos.verdict.evaluation import judge
from meshkit_chaos.verdict.journal.reader import read_record
from tests.support.ground_truth.truth_cases import MEMBERS, URL, Case, case_of
from tests.support.ground_truth.truth_laws import LEAST_DECIDED, Result, Tally, truth_of
from tests.support.ground_truth.truth_prometheus import TrueConnection, TruePrometheus
from tests.support.ground_truth.truth_system import LEVER_TIME, TrueSystem
from tests.support.seeds import parse_seeds

_MEMORY = "/dev/shm" if Path("/dev/shm").is_dir() else None  # a run syncs its journal a dozen times


@cache
def _environment(source: str, interval: float, page_age: float) -> EnvironmentDescription:
    every = f"{round(interval * 1000)}ms"
    prometheus = {"url": "http://prometheus.invalid", "every": every, "member_value": "${member.name}"}
    scraped = {"url": f"{URL}/metrics", "every": every, "page_age": f"{round(page_age * 1000)}ms"}
    document = {
        "version": 1,
        "name": "true-system",
        "kind": "process",
        "members": {"count": len(MEMBERS), "name": "node-${index}"},
        "ports": ["http"],
        "command": ["never-started"],
        "ready": {"http": {"url": f"{URL}/health"}, "within": "10m"},
        "metrics": {"prometheus": prometheus} if source == "prometheus" else scraped,
    }
    loaded = load_environment(json.dumps(document).encode(), path="system.yaml")
    assert loaded.value is not None, loaded.problems
    return loaded.value


def plan_of(case: Case) -> Plan | None:
    """Return the plan of a case, or None if lint rejects the scenario, as it does for objectives that cannot fail."""
    environment = _environment(case.source, case.interval, case.cache.declared)
    text = case.scenario_file("system.yaml").replace('"timeout": "3600000ms"', '"timeout": "1h", "rollback": {"within": "10m"}')
    loaded = load_scenarios(text.encode(), path="case.yaml", environment=environment)
    if loaded.value is None:
        assert {problem.rule for problem in loaded.problems if problem.severity == "error"} <= {"MC105", "MC108"}, (
            loaded.problems
        )
        return None
    return make_plan(loaded.value.scenarios[0], environment, capabilities_of(environment), seed=case.seed)


def run_case(case: Case, plan: Plan, system_type: type[TrueSystem] = TrueSystem) -> Result:
    loop = VirtualTimeLoop()
    clock, system = VirtualClock(loop), system_type(case, loop)
    metrics = plan.environment.metrics
    prometheus = metrics.external and TrueConnection(
        external=metrics.external,
        label_values={name: name for name in MEMBERS},
        folder=Path(),
        clock=clock,
        server=TruePrometheus(system, clock),
    )

    def make_sampler() -> Sampler:
        return Sampler(
            indicators=plan.scenario.indicators,
            members=MEMBERS,
            targets=system.scrape_targets(),
            every=plan.round_every,
            timeout=Duration.of_seconds(case.timeout),
            check=system.check,
            clock=clock,
            client=system.client(),
            external=prometheus,
        )

    with tempfile.TemporaryDirectory(dir=_MEMORY) as temporary:
        order = RunSetup(
            run=system.marker,
            plan=plan,
            folder=Path(temporary) / "run",
            environment=system,
            deployed=True,
            environment_id="true-system",
            environment_folder="environment",
            environment_class="virtual",
            subject={},
            repeat=1,
            make_sampler=make_sampler,
            readers=(system.read,),
            watched=False,
            flush_every_s=3600,
        )
        run_in_virtual_time(loop, run_once(order, clock))
        verdict = to_plain_data(judge(read_record(order.folder)))
        journal = [json.loads(line) for line in (order.folder / "journal.jsonl").read_bytes().splitlines()]
    truth = truth_of(case, outages=system.outages, injections=system.injections, journal=journal, slack=LEVER_TIME)
    return Result(case=case, verdict=verdict, truth=truth)


def check_seeds(seeds: Iterable[int]) -> Tally:
    """Run each case, and again: to its end if it was cancelled, or with an improved system if it passed."""
    tally = Tally()
    for case in map(case_of, seeds):
        if (plan := plan_of(case)) is None:
            continue
        tally.add(result := run_case(case, plan))
        if (planned := case.uncancelled()) != case:
            tally.add_cancelled(result, run_case(planned, plan))
        elif result.verdict["verdict"] == "pass" and (better := case.improved()) != case:
            tally.add(improved := run_case(better, plan))
            tally.add_improved(result, improved)
    return tally


def _explain(seed: int) -> str:
    lines = []
    for case in (case_of(seed), case_of(seed).improved()):
        result = run_case(case, plan_of(case))
        lines += [pformat(case, width=160), pformat(result.truth, width=160)]
        lines += [f"{expected}\n{result.finding(name)}" for name, expected in result.expectations.items()]
    return "\n".join(lines)


if __name__ == "__main__":
    if len(seeds := parse_seeds()) == 1:
        sys.stdout.write(_explain(seeds[0]) + "\n")
    else:
        found = check_seeds(seeds)
        sys.stdout.write(f"{found}\n")
        sys.exit(bool(found.wrong) or found.decided < LEAST_DECIDED)
