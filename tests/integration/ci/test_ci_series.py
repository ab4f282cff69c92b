"""Tests of the series of passes that `ci start` looks up and `ci run` runs after a fix."""

import json
import shutil
from pathlib import Path

import pytest

from meshkit_chaos.ci.jobs import run as run_job
from meshkit_chaos.ci.jobs.series import SERIES
from tests.support.ci.team_repository import job_results

FIX = ("simulated-mesh.yaml", "election: 5600ms", "election: 1400ms")


def fail_and_fix(team, *words):
    """Store a failing night, push a fix, and return the offset that failed."""
    team.slow_down()
    team.push()
    team.start_job()
    assert team.ci("run", *words) == team.ci("report") == 1
    offset = next(run.moment for result in job_results() for run in result.runs if run.verdict == "fail")
    team.edit(*FIX)
    team.push()
    return offset


def start_night(team):
    """Run `ci start` in one job, and change into another job that has its artifact."""
    team.start_job()
    assert team.ci("start") == 0, team.log
    artifact = SERIES.parent.absolute()
    team.start_job()
    shutil.copytree(artifact, SERIES.parent / "chaos-start-1")


def write_series(team, *entries):
    series = {"scenario": "leader-killed", "file": "", "place": {}, "runs": 3, "window": 10**10, "first_offset": 0}
    SERIES.parent.mkdir()
    content = {"commit": team.git("rev-parse", "HEAD"), "series": [series | one for one in entries or [{}]]}
    SERIES.write_text(json.dumps(content))


def all_runs():
    return [run for result in sorted(job_results(), key=lambda one: one.invocation) for run in result.runs]


@pytest.mark.sample(1)
@pytest.mark.parametrize("repeats", ["", "repeats: {up_to: 3, fail_at: 2}"])
def test_one_nightly_run_after_a_fix_opens_the_gate(team, repeats):
    """The series starts at the offset that failed and serves both requirements. The next night needs none."""
    team.edit("chaos-gate.yaml", "requirements:\n", "requirements:\n  - {id: failover, scenarios: [leader-killed]}\n")
    team.edit("chaos-scenarios.yaml", "    tags: [smoke]\n", f"    tags: [smoke]\n    {repeats}\n")
    failed = fail_and_fix(team)
    start_night(team)
    assert team.log.count("more passing runs") == 1, team.log
    assert (team.ci("run"), team.ci("report"), team.ci("gate")) == (0, 0, 0), team.log
    runs = all_runs()
    assert [(number, run.moment) for number, run in enumerate(runs) if run.aimed] == [(2 if repeats else 1, failed)]
    assert (len(runs), len({run.moment for run in runs if not run.aimed})) == (12, 11)
    assert team.ci("start") == 0
    assert json.loads(SERIES.read_text())["series"] == []


def test_only_the_cluster_and_the_shard_that_failed_run_the_series(team):
    """All jobs get the same file."""
    team.share_history_in_directory()
    Path("big.yaml").write_text(Path("simulated-mesh.yaml").read_text())
    Path("more.yaml").write_text(Path("chaos-scenarios.yaml").read_text().replace("leader-killed", "other").replace("5s", "9s"))
    team.edit("chaos-project.yaml", "[chaos-scenarios.yaml]", "[chaos-scenarios.yaml, more.yaml]")
    team.add_settings("clusters: [{id: eu, environment: simulated-mesh.yaml}, {id: us, environment: big.yaml}]")
    fail_and_fix(team, "--cluster=eu", "--shard=1/2")
    start_night(team)
    counts = []
    for words in (("--cluster=us",), ("--cluster=eu", "--shard=2/2"), ("--cluster=eu", "--shard=1/2")):
        assert team.ci("run", *words) == 0
        counts.append(len(all_runs()))
    assert (counts, team.ci("report")) == ([2, 3, 15], 0)


def test_a_build_that_has_failed_gets_no_series(team):
    """An empty commit fixes nothing."""
    team.share_history_in_directory()
    team.slow_down()
    team.push()
    assert team.night() == (1, 1)
    team.push()
    team.start_job()
    assert team.ci("start") == 0
    assert json.loads(SERIES.read_text())["series"] == []


def test_a_scenario_that_fails_tonight_gets_no_series(team):
    """More runs could not open the gate."""
    team.slow_down()
    write_series(team)
    assert (team.ci("run"), len(all_runs())) == (1, 1)


def test_a_series_stops_at_a_failure(team, monkeypatch):
    """Here the system gets slower after the night's own run."""
    read = run_job.read_series
    monkeypatch.setattr(run_job, "read_series", lambda commit: team.slow_down() or read(commit))
    write_series(team)
    assert (team.ci("run"), [run.verdict for run in all_runs()]) == (1, ["pass", "fail"])


@pytest.mark.sample(2)
@pytest.mark.parametrize(("limit", "counts"), [("1s", {1}), ("3m", set(range(3, 12))), ("1h", {12})])
def test_a_series_fits_into_the_time_limit(team, limit, counts):
    """A simulated run reports virtual time. An incomplete series does not fail the job."""
    write_series(team, {"runs": 11})
    assert team.ci("run", f"--time-limit={limit}") == 0
    assert len(all_runs()) in counts


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("entry", "count"),
    [
        ({}, 4),
        ({"first_offset": None}, 3),
        ({"first_offset": 11 * 10**9}, 3),
        ({"runs": 10**6}, 1),
        ({"scenario": "--help"}, 1),
        ({"file": "other.yaml"}, 1),
        ({"place": {"path": "other.yaml"}}, 1),
    ],
)
def test_the_file_can_only_repeat_what_has_passed(team, entry, count):
    """An invalid entry skips the series, and an offset outside the scenario's window is left out."""
    write_series(team, entry)
    assert (team.ci("run"), len(all_runs())) == (0, count)
