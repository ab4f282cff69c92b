"""Tests that the nightly summary is green only if every job has reported."""

import re

import pytest

from meshkit_chaos.notify.decisions.jobs import NO_JOBS, ProjectJobs
from tests.support.notify.notification_simulator import NotifySimulator, ScenarioSpec, make_routing

ROUTES = "[{id: all, to: [chat], occasions: [summary]}]"
FILES = {"a.yaml": "small.yaml", "b.yaml": "small.yaml"}
ENVIRONMENTS = ProjectJobs(files=FILES, environments=("small.yaml", "big.yaml"))
CLUSTERS = ProjectJobs(files=FILES, clusters=("eu", "us"))


def make_world(jobs):
    return NotifySimulator(make_routing(routes=ROUTES, more="nightly: {trigger: nightly}"), jobs=jobs)


def run_night(world, day, jobs, verdict="pass"):
    """Run jobs that are written as FILE[:ENVIRONMENT][@CLUSTER][#SHARD], and return what the summary names as missing."""
    for number, job in enumerate(jobs.split()):
        file, env, cluster, shard = re.fullmatch(r"(\w+):?([^@#]*)@?(\w*)#?(.*)", job).groups()
        spec = ScenarioSpec(file[0] + shard, verdict, file=f"{file}.yaml", env=env and f"{env}.yaml", shard=shard)
        (summary,) = world.night(day + number / 1000, spec, trigger="nightly", **({"cluster": cluster} if cluster else {}))
    missing = summary.message.title.partition("no result from ")[2].removesuffix(" so far")
    assert (summary.message.tone == "good") == (not missing and verdict == "pass")
    return missing


@pytest.mark.parametrize(
    ("jobs", "ran", "missing"),
    [
        (ENVIRONMENTS, "a b:./small a:/ci/big b:../big", ""),
        (ENVIRONMENTS, "a b", "environment big.yaml"),
        (ENVIRONMENTS, "a b a:other/big b:other/big", "environment big.yaml"),
        (ENVIRONMENTS, "a a:big", "scenario file b.yaml"),
        (ENVIRONMENTS, "a b a:big", "scenario file b.yaml in big.yaml"),
        (ENVIRONMENTS, "a#1/2 a:small#2/2 b a:big#1/2 b:big", "shard 2/2 of a.yaml in big.yaml"),
        (CLUSTERS, "a@eu b@eu", "cluster us"),
        (CLUSTERS, "a@eu b@eu a:big@us b:big@us", ""),
        (ProjectJobs(files=FILES), "a#1/1", "scenario file b.yaml"),
        (ProjectJobs(files=FILES), "a:big b:big", ""),
    ],
)
def test_listed_jobs_are_expected_every_night(jobs, ran, missing):
    """A job stays missing for as long as the project lists it."""
    world = make_world(jobs)
    assert [run_night(world, day, ran) for day in (0, 1, 30)] == [missing] * 3


def test_a_job_that_ran_only_some_scenarios_is_missing():
    """The other environment shows which scenarios the file has."""
    world = make_world(ProjectJobs(environments=("small.yaml", "big.yaml")))
    for day, environment, ids in ((0, "small.yaml", "ab"), (0.001, "big.yaml", "a")):
        (summary,) = world.night(day, *(ScenarioSpec(one, env=environment) for one in ids), trigger="nightly", commit="c")
    assert (summary.message.tone != "good", "big.yaml" in summary.message.title) == (True, True)


@pytest.mark.parametrize("verdict", ["pass", "fail"])
@pytest.mark.parametrize(
    ("lists", "before", "ran"),
    [({"environments": ("small.yaml",)}, "a a:big", "a"), ({"clusters": ("eu",)}, "a@eu a@us", "a@eu"), ({}, "a b", "a")],
)
def test_a_removed_job_is_not_missing(lists, before, ran, verdict):
    """The first night after the removal is green."""
    world = make_world(NO_JOBS)
    run_night(world, 0, before, verdict)
    world.jobs = ProjectJobs(files={"a.yaml": "small.yaml"}, **lists)
    assert run_night(world, 1, ran) == ""


@pytest.mark.parametrize(
    ("before", "ran", "missing"),
    [
        ("a b", "a", "scenario file b.yaml"),
        ("a a:big", "a", "environment big.yaml"),
        ("a@c1 a@c2 a@c3 a@c4 a@c5 a@c6", "a@c2 a@c3 a@c4 a@c5 a@c6", "cluster c1"),
        ("a b", "a b_moved", ""),
        ("a a:big", "a a:large", ""),
        ("a@eu a@kind1", "a@eu a@kind2", ""),
    ],
)
def test_without_a_project_file_the_previous_night_is_expected(before, ran, missing):
    """A lost job is named once. Renamed files and temporary clusters are not missing."""
    world = make_world(NO_JOBS)
    assert [run_night(world, day, jobs) for day, jobs in enumerate((before, ran, ran))] == ["", missing, ""]
