"""The packs' upgrade scenarios on real etcd and the MeshKit stand-in."""

import json
import shutil
from pathlib import Path

import pytest
import yaml

from tests.support.lab.lab_runs import Sandbox
from tests.support.lab.versioned_servers import (
    commit,
)

pytestmark = pytest.mark.timeout(1800)


def run_pack(sandbox: Sandbox, *arguments: str) -> list[tuple[str, str]]:
    """Run scenarios of the pack in the sandbox, and return the scenario and verdict of each run."""
    shutil.rmtree(sandbox.folder / "out", ignore_errors=True)
    sandbox.command("run", *arguments, "--out=out", within=1500)
    return [(one["scenario"], one["verdict"]) for one in json.loads((sandbox.folder / "out/verdict.json").read_bytes())["runs"]]


@pytest.mark.skipif(not Path("/usr/bin/etcd").exists(), reason="needs Debian's etcd-server")
def test_etcd_upgrades_under_load_and_rejects_a_late_rollback(sandbox, tmp_path):
    """The report quotes etcd's own reason."""
    sandbox.command("init", "--mesh=etcd")
    assert dict(run_pack(sandbox, "--file=chaos-scenarios-upgrade.yaml")) == {
        "new-version": "pass",
        "mixed-leader-killed": "pass",
        "early-rollback": "pass",
        "late-rollback": "fail",
    }
    assert all("invalid downgrade" in (tmp_path / "out" / name).read_text() for name in ("report.html", "summary.md"))


def run_until_decided(sandbox: Sandbox, file: str) -> dict[str, str]:
    """Return each scenario's verdict. An inconclusive one runs again, because a busy machine leaves gaps in the samples."""
    verdicts = dict(run_pack(sandbox, f"--file={file}"))
    for _ in range(2):
        if undecided := [name for name, verdict in verdicts.items() if verdict == "inconclusive"]:
            verdicts.update(run_pack(sandbox, *undecided, f"--file={file}"))
    return verdicts


def release_stand_in(sandbox: Sandbox, change: str) -> None:
    """Tag the MeshKit pack as a release, then replace the line that sets the stand-in's wire format."""
    sandbox.command("init", "--mesh=meshkit")
    commit(sandbox.folder, "v1.0")
    program = sandbox.folder / "meshkit_stand_in.py"
    program.write_text(program.read_text().replace("WIRE_FORMAT = 1", change))


def test_a_compatible_stand_in_passes_the_upgrade_scenarios(sandbox):
    """Its digest differs, but not its behaviour."""
    release_stand_in(sandbox, "WIRE_FORMAT = 2 - 1")
    assert [*run_until_decided(sandbox, "chaos-scenarios-upgrade.yaml").values()] == ["pass"] * 3


def test_a_changed_wire_format_fails_every_upgrade(sandbox):
    """Five seeds choose different members to go first."""
    release_stand_in(sandbox, "WIRE_FORMAT = 2")
    for seed in range(5):
        assert run_pack(sandbox, "new-version", "--file=chaos-scenarios-upgrade.yaml", f"--seed={seed}") == [
            ("new-version", "fail")
        ]


@pytest.mark.parametrize("topic", ["", "-fencing", "-network"])
def test_a_changed_wire_format_passes_every_scenario_of_one_version(sandbox, topic):
    """Only the upgrade can find such a change. Scenarios with known failures fail either way."""
    release_stand_in(sandbox, "WIRE_FORMAT = 2")
    known = {entry["scenario"] for entry in yaml.safe_load((sandbox.folder / "chaos-gate.yaml").read_text())["known_failures"]}
    verdicts = run_until_decided(sandbox, f"chaos-scenarios{topic}.yaml")
    assert {verdict for scenario, verdict in verdicts.items() if scenario not in known} == {"pass"}, verdicts
