"""Tests of the jobs on a real system that is built from source."""

import json
import shutil
from pathlib import Path

from meshkit_chaos.cli.app import run
from tests.support.ci.team_repository import job_results
from tests.support.paths import ROOT


def test_a_rebuild_does_not_clear_a_failure_of_the_tested_binaries(team):
    """The build depends on an ignored file. A broken build gets a decision too, so that it can be notified."""
    shutil.copytree(ROOT / "tests/support/bisect/tiny_mesh", ".", dirs_exist_ok=True)
    team.edit("chaos-scenarios.yaml", "    spread: 100ms\n", "")
    team.edit("chaos-gate.yaml", "match: commit", "match: digest")
    team.edit(".gitignore", "\n", "\n*.h\nmesh\n")
    team.add_settings("spread: 0s")
    team.push()
    assert (team.ci("run", "--native"), team.ci("report")) == (1, 2)
    assert "native build failed" in Path("chaos-gate/decision.md").read_text()
    Path("retries.h").write_text("#define RETRY_PERCENT 0\n#define RETRY_MS 0\n")
    Path("version.h").write_text("#define VERSION 0\n")
    for silence, code in ((1400, 1), (300, 0)):
        Path("election.h").write_text(f"#define SILENCE_MS {silence}\n")
        assert (team.ci("run", "--native"), team.ci("report")) == (code, 1), team.log
    assert team.ci("gate", "--digest=tested") == 1
    build = f"--subject=commit={team.git('rev-parse', 'HEAD')}"
    approval = ("--failing-runs=1", "--reason=known", "--ticket=MESH-1", "--author=kim", "--approver=lee")
    assert run(["gate", "override", "leader-killed", "converge-one-leader", build, *approval]) == 0
    team.push()
    assert team.ci("gate", "--digest=tested", build) == 0, team.log
    assert len(json.loads(Path("chaos-gate/chaos-gate-log.jsonl").read_text())["body"]["accepted"]) == 1


def write_passing_mesh(team):
    """Write a system that is built from source, with a limit that it meets on a loaded machine too."""
    shutil.copytree(ROOT / "tests/support/bisect/tiny_mesh", ".", dirs_exist_ok=True)
    for header in ("election.h", "retries.h", "version.h"):
        Path(header).write_text("#define SILENCE_MS 300\n#define RETRY_PERCENT 0\n#define RETRY_MS 0\n#define VERSION 0\n")
    team.edit("chaos-scenarios.yaml", "hold: 1500ms", "hold: 4s")
    team.edit("chaos-scenarios.yaml", "within: 900ms", "within: 3s")


def test_gate_names_a_run_that_built_the_binaries_of_all_environments(team, monkeypatch):
    """A later run of one environment has only some of them."""
    write_passing_mesh(team)
    shutil.copy("mesh.yaml", "other.yaml")
    team.add_settings("environments: [mesh.yaml, other.yaml]")
    team.push()
    for number, options in enumerate(((), ("--env=other.yaml",)), 1):
        monkeypatch.setenv("BUILD_URL", f"https://ci.test/job/{number}/")
        assert team.ci("run", "--native", *options) == 0
    assert (team.ci("report"), team.ci("gate"), team.result["outputs"]["run"]) == (0, 0, "1")


def test_the_release_finds_the_binaries_of_a_given_build(team, monkeypatch):
    """Each build gives other bytes, so both scenario files must test the same one.

    An announced run of the commit closes the gate for those bytes, until a rebuild has passed.
    """
    write_passing_mesh(team)
    team.edit("mesh.yaml", "[cc, ", '[cc, "-Wl,--build-id=uuid", ')
    Path("more.yaml").write_text(Path("chaos-scenarios.yaml").read_text().replace("- id: ", "- id: more-"))
    Path("chaos-gate.yaml").write_text('{version: 1, match: digest, requirements: [{id: all, scenarios: ["*"]}]}')
    commit = team.push()
    Path("version.h").write_text("#error broken\n")
    team.push()
    team.start_job()
    variables = {"SERVER_URL": "https://github.test", "REPOSITORY": "acme/mesh", "RUN_ID": "77"}
    for name, value in variables.items():
        monkeypatch.setenv(f"GITHUB_{name}", value)
    assert team.ci("run", f"--build={commit}", "--native") == team.ci("report", "--no-gate") == 0, team.log
    assert team.ci("gate", f"--subject=commit={commit}", "--digest=tested") == 0, team.log
    digest = Path("chaos-binaries/mesh/SHA256SUMS").read_text().split()[0]
    assert (team.result["outputs"]["digest"], team.result["outputs"]["run"], len(job_results())) == (digest, "77", 2)
    monkeypatch.setenv("GITHUB_RUN_ID", "78")
    check = ["gate", "check", "--policy-ref=origin/main", f"--digest={digest}"]
    assert (run(check), team.ci("start", f"--build={commit}"), run(check)) == (0, 0, 2), team.log
    assert team.ci("run", f"--build={commit}", "--native") == team.ci("report", "--no-gate") == run(check) == 0, team.log
