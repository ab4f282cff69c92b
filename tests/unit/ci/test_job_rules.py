"""Tests of the rules of CI jobs that need no repository: selections, timing, exit codes, variables and the series file."""

import json
import os
from pathlib import Path

import pytest

from meshkit_chaos.base.errors import CannotRun, UsageError
from meshkit_chaos.ci.jobs.context import JobContext
from meshkit_chaos.ci.jobs.run import RunJobOptions, build_request, select_by_file, select_targets, with_trigger
from meshkit_chaos.ci.jobs.series import SERIES, read_series
from meshkit_chaos.ci.jobs.steps import Console, Steps
from meshkit_chaos.ci.jobs.variables import job_token, secret_files, unset_inputs
from meshkit_chaos.ci.jobs.workspace import find_results
from meshkit_chaos.run.request import Selection, Shard, Timing
from meshkit_chaos.scenario.project.lookup import parse_project
from tests.support.gate.sample_project import write_scenarios

CLUSTERS = "clusters: [{id: eu, environment: a.yaml}, {id: us, environment: b.yaml}]"
WITH_SECRET = CLUSTERS.replace("a.yaml", "a.yaml, secret_files: [MESH_KEY]")


def make_project(lines=""):
    return parse_project(Path("chaos-project.yaml"), f"version: 1\n{lines}\n".encode())


@pytest.mark.parametrize(
    ("settings", "environment", "cluster", "expected"),
    [
        ("", None, None, [""]),
        ("environments: [a.yaml, b.yaml]", None, None, ["a.yaml", "b.yaml"]),
        ("environments: [a.yaml, b.yaml]", "c.yaml", None, ["c.yaml"]),
        (CLUSTERS, None, None, ["a.yaml", "b.yaml"]),
        (CLUSTERS, "c.yaml", "us", ["c.yaml"]),
        (WITH_SECRET, None, "us", ["b.yaml"]),
    ],
)
def test_a_job_runs_in_the_named_place_or_in_all(settings, environment, cluster, expected):
    """An option replaces the project's list."""
    assert [target.environment for target in select_targets(make_project(settings), environment, cluster)] == expected


@pytest.mark.parametrize(("settings", "cluster"), [(CLUSTERS, "ap"), ("", "eu"), (WITH_SECRET, None)])
def test_an_unknown_cluster_or_shared_secrets_are_rejected(settings, cluster):
    """One job must not hold the secrets of several clusters."""
    with pytest.raises(UsageError):
        select_targets(make_project(settings), None, cluster)


def select(**options):
    write_scenarios("a")
    write_scenarios("b", "c", file="more.yaml", more="    tags: [smoke]\n")
    project = make_project("scenarios: [chaos-scenarios.yaml, more.yaml]\n" + options.pop("settings", ""))
    return {file: str(selection.shard or "") for file, selection in select_by_file(project, RunJobOptions(**options)).items()}


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({}, {"chaos-scenarios.yaml": "", "more.yaml": ""}),
        ({"scenarios": ("b*",)}, {"more.yaml": ""}),
        ({"settings": "tags: [smoke]"}, {"more.yaml": ""}),
        ({"settings": "tags: [smoke]", "trigger": "on-demand"}, {"chaos-scenarios.yaml": "", "more.yaml": ""}),
        ({"shard": Shard(1, 2)}, {"chaos-scenarios.yaml": "1/1", "more.yaml": "2/2"}),
        ({"shard": Shard(2, 2)}, {"more.yaml": "1/2"}),
    ],
)
def test_a_selection_spans_the_files(options, expected):
    """A file without a selected scenario is skipped, and each file's shards continue where the previous file's ended."""
    assert select(**options) == expected


@pytest.mark.parametrize(
    ("options", "error"),
    [({"scenarios": ("none-*",)}, CannotRun), ({"scenarios": ("a", "typo")}, UsageError), ({"shard": Shard(4, 4)}, UsageError)],
)
def test_an_empty_selection_never_passes(options, error):
    """Neither does one with a misspelt id."""
    with pytest.raises(error):
        select(**options)


@pytest.mark.parametrize(("scenarios", "trigger"), [((), "nightly"), (("a",), "on-demand")])
def test_results_are_labelled_with_the_job_and_its_cluster(scenarios, trigger):
    """A run of some scenarios never replaces the nightly run."""
    job = JobContext(commit="abc", branch="main", event="schedule")
    (target,) = select_targets(make_project(CLUSTERS), None, "us")
    request = build_request(
        job, target, with_trigger(RunJobOptions(scenarios=scenarios), job), "a.yaml", Selection(), Timing(seed=1)
    )
    assert request.build.labels == {"commit": "abc", "branch": "main", "trigger": trigger, "cluster": "us"}


@pytest.mark.parametrize(
    ("codes", "expected"), [((1, 0), 1), ((1, 2), 1), ((2, 0), 2), ((4, 1), 4), ((3, 5, 4), 3), ((0, 7), 0)]
)
def test_a_later_step_never_hides_a_more_urgent_exit_code(codes, expected):
    """A dirty environment is the most urgent. A tolerated code does not count."""
    steps = Steps(Console(guard=lambda work: (work(), False), write=print, send_to_agent=print, colour=False, width=80))
    for code in codes:
        steps.run(["step"], lambda code=code: code, tolerate=7)
    assert steps.exit_code == expected


def test_inputs_without_a_value_are_unset(monkeypatch):
    """Azure passes an undefined variable by its name. An empty secret file stays, so that it can be reported."""
    for name, value in {"CHAOS_SEED": " ", "CHAOS_REPEAT": "$(repeats)", "CHAOS_SHARD": "1/2", "CHAOS_FILE_KEY": ""}.items():
        monkeypatch.setenv(name, value)
    assert {name for name in unset_inputs() if name.startswith("CHAOS_")} == {"CHAOS_SEED", "CHAOS_REPEAT"}


def test_the_given_token_replaces_the_platforms(monkeypatch):
    """GitHub's token counts only in a job of GitHub."""
    monkeypatch.delenv("SYSTEM_ACCESSTOKEN", raising=False)
    tokens = []
    for name, value in {"GITHUB_TOKEN": "own", "GITHUB_ACTIONS": "true", "CHAOS_GIT_TOKEN": "given\n"}.items():
        monkeypatch.setenv(name, value)
        tokens.append(job_token())
    assert tokens == ["", "own", "given"]


def test_an_empty_secret_file_does_not_fall_back_to_the_runners_own(monkeypatch):
    """The runner's credentials may be for another cluster."""
    monkeypatch.setenv("MESH_KEY", os.devnull)
    monkeypatch.setenv("CHAOS_FILE_MESH_KEY", "")
    with pytest.raises(CannotRun), secret_files(make_project(WITH_SECRET).clusters[0]):
        pass


def test_results_are_found_at_any_depth_and_without_their_log():
    """Artifacts are unpacked in different ways, and may be incomplete."""
    for name in ("a/invocation.jsonl", "b/c/invocation.jsonl", "d/runs/s/001/journal.jsonl", "e/verdict.json"):
        Path(name).parent.mkdir(parents=True)
        Path(name).touch()
    assert find_results([Path()]) == [Path("a"), Path("b/c"), Path("d")]


def series_file(commit="abc", **changes):
    series = {"scenario": "a", "file": "", "place": {}, "runs": 3, "window": 10**10, "first_offset": 0}
    return json.dumps({"commit": commit, "series": [series | changes]}).encode()


UNUSABLE_SERIES = [
    *(b"", b"\xff{", b"[" * 10**5, b'{"commit": "\xff"}', series_file("another")),
    *(series_file(runs=10**6), series_file(window=0), series_file(first_offset=-1)),
]


@pytest.mark.parametrize("content", UNUSABLE_SERIES, ids=range(len(UNUSABLE_SERIES)))
def test_a_damaged_series_file_or_one_for_another_commit_is_skipped(content):
    """An earlier attempt's file is used instead."""
    for attempt, data, expected in (("2", content, []), ("1", series_file(), [3])):
        (SERIES.parent / attempt).mkdir(parents=True)
        (SERIES.parent / attempt / SERIES.name).write_bytes(data)
        assert [series.runs for series in read_series("abc")] == expected
