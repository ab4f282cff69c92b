"""Tests for `pipelines init --matrix`: one job per cluster with only its own secrets, and one gate decision."""

import os
import sys
from pathlib import Path

import pytest

from meshkit_chaos.cli.app import run
from meshkit_chaos.verdict.results import read_results
from tests.support.ci.pipelines.act_runner import ActRepository
from tests.support.ci.pipelines.azure_runner import Agent
from tests.support.ci.pipelines.github_jobs import parse_workflow_cached
from tests.support.ci.pipelines.shipped_pipelines import CLUSTER_SETTINGS, render_user_pipelines
from tests.support.preloaded.commands import program_path

MATRIX = """version: 1
clusters:
  - {id: eu-1, environment: simulated-mesh.yaml, secret_files: [KUBECONFIG], secrets: [MESH_TOKEN]}
  - {id: us-1, environment: simulated-mesh.yaml, secret_files: [KUBECONFIG]}
"""
POLICY = """version: 1
match: commit
simulated: accepted
requirements: [{id: all, scenarios: [leader-killed], clusters: [eu-1, us-1]}]
"""
SECRET_LOGGING_WRAPPER = """#!/bin/sh
file=$CHAOS_FILE_KUBECONFIG$(cat "${{KUBECONFIG:-/dev/null}}")
echo "$2 of ${{CHAOS_CLUSTER:-$CLUSTER}} has [$file] [$MESH_TOKEN]" >> {seen}
exec {program} "$@"
"""
"""A script that is installed as meshkit-chaos and logs which secrets each command could read."""


def init_with_matrix(folder: Path, platform: str, *words: str, matrix: str = MATRIX) -> int:
    (folder / "clusters.yaml").write_text(matrix)
    return run(["pipelines", "init", platform, "--dir", str(folder), "--matrix", "clusters.yaml", *words])


@pytest.mark.parametrize(
    ("platform", "note"),
    [
        ("github", "eu-1: give the GitHub environment chaos-cluster-eu-1 the secrets KUBECONFIG, MESH_TOKEN"),
        ("azure", "us-1: upload the secure file chaos-cluster-us-1.KUBECONFIG"),
    ],
)
def test_init_says_where_secrets_go(
    platform: str, note: str, own_state: Path, capsys: pytest.CaptureFixture[str], golden
) -> None:
    """Init explains where to store each secret and accepts a file saved on Windows. Its output passes `pipelines check`."""
    (own_state / "chaos-gate.yaml").write_text(POLICY.replace("eu-1, ", ""))
    assert init_with_matrix(own_state, platform, matrix="\ufeff" + MATRIX.replace("\n", "\r\n")) == 0
    printed = capsys.readouterr().err
    assert note in printed
    assert printed == golden
    assert run(["pipelines", "check"]) == 0
    assert run(["lint", "clusters.yaml"]) == 0


@pytest.mark.parametrize(
    ("old", "new", "told"),
    [
        ("us-1", "eu-1", "4:10: error: the cluster eu-1 is already defined on line 3"),
        ("simulated-mesh.yaml", "../mesh.yaml", "is not a plain path"),
        ("secrets: [MESH_TOKEN]", "runs_on: ['$(x)']", "cannot be used in a pipeline"),
        ("secrets: [MESH_TOKEN]", "runs_on: [a, b]", "runs in a single pool"),
        ("MESH_TOKEN", "SEED", "the variable SEED is reserved by the generated pipelines"),
        ("MESH_TOKEN", "KUBECONFIG", "also listed in `secret_files`"),
        ("secret_files", "secret_file", "did you mean"),
    ],
)
def test_invalid_matrix_is_rejected(old: str, new: str, told: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """An invalid matrix is reported with its line, and no files are written."""
    assert init_with_matrix(tmp_path, "azure", matrix=MATRIX.replace(old, new)) == 4
    assert told in capsys.readouterr().err
    assert [path.name for path in tmp_path.iterdir()] == ["clusters.yaml"]


@pytest.mark.parametrize("option", ["--shards=2", "--env=lab.yaml"])
def test_options_that_contradict_matrix_are_rejected(option: str, tmp_path: Path) -> None:
    """--shards and --env are rejected with a matrix, because each cluster has exactly one job."""
    assert init_with_matrix(tmp_path, "github", option) == 4


@pytest.mark.parametrize(
    ("count", "words", "is_advised"),
    [(20, (), False), (21, (), True), (21, ("--history=postgresql://db.example/chaos", "--artifacts=s3://chaos/runs"), False)],
)
def test_init_advises_against_a_git_history_for_a_large_matrix(
    count: int, words: tuple[str, ...], is_advised: bool, own_state: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """The note appears only for more than 20 clusters with a history in git."""
    clusters = "".join(f"  - {{id: c{number}, environment: c{number}.yaml}}\n" for number in range(count))
    assert init_with_matrix(own_state, "github", *words, matrix=f"version: 1\nclusters:\n{clusters}") == 0
    assert ("keep_bundles" in capsys.readouterr().err) == is_advised


def test_only_cluster_jobs_reference_cluster_secrets() -> None:
    """Only jobs in a cluster's GitHub environment use its secrets, and never by a computed name, which would expose all
    secrets.
    """
    texts = [text for place, text in render_user_pipelines(CLUSTER_SETTINGS).items() if place.startswith(".github/workflows")]
    jobs = [job for text in texts for job in parse_workflow_cached(text)["jobs"].values()]
    holders = [job for job in jobs if "secrets.KUBECONFIG" in str(job) or "secrets.MESH_TOKEN" in str(job)]
    assert [job["environment"] for job in holders] == ["chaos-cluster-${{ matrix.cluster }}"] * 3
    assert all(job["permissions"] == {"contents": "read"} and "SLACK_TOKEN" not in str(job) for job in holders)
    assert not any("secrets[" in text for text in texts)


def make_matrix_repository(folder: Path, platform: str) -> ActRepository:
    def fill(place: Path) -> None:
        assert run(["init", "--simulated", str(place)]) == 0
        (place / "chaos-gate.yaml").write_text(POLICY)
        (place / "witness").write_text(SECRET_LOGGING_WRAPPER.format(seen=folder / "seen", program=program_path()))
        assert init_with_matrix(place, platform, "--install", 'install witness "${PATH%%:*}/meshkit-chaos"') == 0

    return ActRepository(folder, fill=fill)


def pop_commands_with_secrets(folder: Path) -> set[str]:
    """Return the commands that could read a secret since the last call."""
    lines = (folder / "seen").read_text().splitlines()
    (folder / "seen").unlink()
    return {line for line in lines if not line.endswith("[] []")}


def list_result_clusters(artifacts: Path) -> list[str]:
    return sorted(read_results(out).started.subject["cluster"] for out in artifacts.glob("chaos-results*/*"))


@pytest.mark.timeout(900)
def test_nightly_run_of_two_clusters_on_azure(tmp_path: Path) -> None:
    """Only the run and recover commands get secrets, and only their own cluster's. The gate reads both clusters' results."""
    forge = make_matrix_repository(tmp_path, "azure")
    agent = Agent(
        repository=forge.repository,
        folder=tmp_path / "agent",
        variables={
            "Build.SourceVersion": forge.commit("tonight"),
            "Build.SourceBranch": "refs/heads/main",
            "Build.Repository.Uri": str(forge.repository),
            "Build.Repository.Name": "acme/mesh",
            "System.CollectionUri": "https://azure.example/acme/",
        },
        environment={"PATH": os.environ["PATH"], "HOME": str(tmp_path)},
        groups={"chaos-cluster-eu-1": {"MESH_TOKEN": "token"}},
        secure_files={"chaos-cluster-eu-1.KUBECONFIG": "eu", "chaos-cluster-us-1.KUBECONFIG": "us"},
    )
    assert [job.said for job in agent.run("chaos-nightly.yml").values() if job.failed] == []
    assert list_result_clusters(agent.artifacts) == ["eu-1", "us-1"]
    own = ("eu-1 has [eu] [token]", "us-1 has [us] []")
    assert pop_commands_with_secrets(tmp_path) == {f"{command} of {one}" for command in ("run", "recover") for one in own}
    assert agent.run("chaos-on-demand.yml", {"cluster": "us-1"})["chaos_2"].failed == []
    assert pop_commands_with_secrets(tmp_path) == {f"{command} of {own[1]}" for command in ("run", "recover")}
    assert [job.said for job in agent.run("chaos-recover.yml").values() if job.failed] == []
    assert pop_commands_with_secrets(tmp_path) == {f"recover of {one}" for one in own}


@pytest.mark.timeout(900)
def test_nightly_run_of_two_clusters_on_github(tmp_path: Path) -> None:
    """The history and gate jobs get no secrets. `act` has no environment secrets, so both clusters share a kubeconfig here."""
    if not (Path(sys.executable).parent / "act").is_file():
        pytest.skip("needs act: .ci/install")
    forge = make_matrix_repository(tmp_path, "github")
    night = forge.act("schedule", "chaos-nightly", "--secret=KUBECONFIG=way-in")
    assert (night.code, night.jobs["report"]) == (0, "success"), night.said
    assert list_result_clusters(forge.artifacts) == ["eu-1", "us-1"]
    seen = pop_commands_with_secrets(tmp_path)
    assert {"run of eu-1 has [way-in] []", "run of us-1 has [way-in] []"} <= seen
    assert {line.split()[0] for line in seen} == {"run", "recover"}
    on_demand = forge.act("workflow_dispatch", "chaos-on-demand", "--secret=KUBECONFIG=way-in", inputs={"cluster": "us-1"})
    assert (on_demand.code, list_result_clusters(forge.artifacts)) == (0, ["us-1"]), on_demand.said
