"""Whole runs in which a restarted member becomes ready late or never. The wait is part of its recovery."""

import asyncio
import json

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.faults import Start
from meshkit_chaos.verdict.journal import events as ev
from tests.support.run.virtual_runs import ENVIRONMENT, SECOND, Staged, run_virtual, scenario_file_text, scenario_text

INDICATORS = """
version: 1
environment: lab.yaml
indicators:
  one-leader: {promql: sum(etcd_server_is_leader), good: "== 1"}
  all-follow: {promql: sum(etcd_server_has_leader), good: "== 3"}
"""


def killing(*members):
    """Return a scenario file that kills the members in parallel, and gives them a second to recover after the revert."""
    branches = [[{"fault": "kill", "target": {"names": [member]}, "hold": "1s"}] for member in members]
    steps = json.dumps([{"parallel": branches}] if len(branches) > 1 else branches[0])
    scenario = scenario_text(
        steps=steps, objectives="[{recover: all-follow, id: back, within: 1s}]", more="blast_radius: {members: 2}"
    )
    return scenario_file_text(scenario, indicators=INDICATORS)


def test_members_that_never_become_ready_miss_their_limit(tmp_path):
    """Neither revert completes, but the samples since the starts show the miss."""
    run = run_virtual(tmp_path, killing("node-1", "node-2"), environment=ENVIRONMENT.replace("rejoin: 200ms", "rejoin: 10m"))
    assert next(finding.verdict for finding in run.verdict.findings if finding.id == "back") == "fail"


def test_a_retried_revert_counts_from_the_first_start(tmp_path):
    """The second try only waits for the process that the first one started."""

    def give_up_once(environment):
        pull, tries = environment.pull, []

        async def pull_slowly(call):
            await pull(call)
            if isinstance(call, Start) and not tries:
                tries.append(call)
                await asyncio.sleep(2)
                raise EnvironmentProblem("node-1 is not ready")

        environment.pull = pull_slowly

    record = run_virtual(tmp_path, killing("node-1"), staged=Staged(before=give_up_once)).record
    ((began, _), *_), ((ended, done),) = record.of(ev.RevertIntended), record.of(ev.RevertDone)
    assert ended.t - began.t > 2 * SECOND
    assert done.running - began.t < SECOND
