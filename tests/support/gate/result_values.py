"""Results and records as values. Each distinct test is simulated once per process, and its run is copied."""

import tempfile
from pathlib import Path
from types import SimpleNamespace

from msgspec import structs

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.history.importing.values import to_history_values
from meshkit_chaos.plan import capabilities_of
from meshkit_chaos.run.campaign import Campaign, Provenance, run_campaign
from meshkit_chaos.run.request import RunRequest, TargetOptions, Timing
from meshkit_chaos.run.targets.per_run import compute_environment_class
from meshkit_chaos.scenario.model import Repeats
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.results import read_results
from tests.support.run.virtual_runs import RecordingListener, Staged

SIMULATED_ID = "simulated"
_simulated = {}


def simulate(scenario, environment):
    """Return the result and the record of one run without an injection offset, under the id ``SIMULATED_ID``."""
    scenario = structs.replace(scenario, id=SIMULATED_ID, repeats=Repeats(), spread=Duration(0))
    environment = structs.replace(environment, path="mesh.yaml")
    if (key := repr((scenario, environment))) not in _simulated:
        with tempfile.TemporaryDirectory() as folder:
            campaign = Campaign(
                request=RunRequest(target=TargetOptions(file=Path("chaos-scenarios.yaml")), timing=Timing(seed=1, retries=0)),
                scenarios=(scenario,),
                target=SimpleNamespace(
                    description=environment, capabilities=capabilities_of(environment), execute=Staged().execute
                ),
                out=Path(folder),
                provenance=Provenance(file="chaos-scenarios.yaml"),
                listener=RecordingListener(),
                stop_reason=lambda: "",
            )
            run_campaign(campaign, ManualClock())
            results = read_results(Path(folder))
        (result,), name = to_history_values(results)[1], compute_environment_class(environment)
        runs = (structs.replace(result.runs[0], environment_class=name),)
        _simulated[key] = structs.replace(result, environment_class=name, runs=runs), results.records[0]
    return _simulated[key]


def repeat_run(result, scenario, *, name, offset, random):
    """Return a simulated result with the runs that a scenario's ``repeats`` ask for, at a fixed or a random offset."""
    repeats, window = scenario.repeats, scenario.spread.ns
    count = {"pass": repeats.up_to - repeats.fail_at + 1, "fail": repeats.fail_at}.get(result.verdict, 1)
    runs = (
        structs.replace(
            result.runs[0],
            run=f"{name}-{scenario.id}-{number}",
            number=number,
            moment=offset.ns if offset is not None else random.randrange(window // 10**6) * 10**6 if window else None,
            spread=window if window and offset is None else None,
        )
        for number in range(1, count + 1)
    )
    return structs.replace(result, scenario=scenario.id, runs=tuple(runs))
