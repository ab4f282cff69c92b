"""Runs that deploy their own namespace, and the script of the example Job."""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from meshkit_chaos.run.targets.prebuilt import list_images
from meshkit_chaos.scenario.input_files import load_environment_file
from tests.support.environments.cluster.cluster_access import output_of
from tests.support.environments.cluster.echo_system import EchoSystem, step, workload
from tests.support.paths import ROOT


def test_a_confined_account_deploys_a_kustomization_and_leaves_only_logs(namespace, tmp_path):
    """The account's role is cluster-wide, and the admission policy keeps it out of all other namespaces."""
    (tmp_path / "k8s").mkdir()
    (tmp_path / "k8s" / "echo.json").write_text(json.dumps(workload(replicas=1, subdomain=namespace.name)))
    (tmp_path / "k8s" / "kustomization.yaml").write_text("resources: [echo.json]")
    system = EchoSystem(namespace, workload(replicas=1)).describe(
        step("kill", "15s"), namespace=None, deploy={"manifests": ["k8s"]}
    )
    image = workload()["spec"]["template"]["spec"]["containers"][0]["image"]
    assert list_images(load_environment_file(tmp_path / "echo.yaml")) == {image: ""}  # the gate asks where it came from
    run = system.start("run", "--out", "out")
    system.wait_for_event("fault.injected")
    deployed = namespace.cluster.request("GET", "/apis/apps/v1/statefulsets")["items"]  # other tests deploy too
    (own,) = (
        one["metadata"]["namespace"] for one in deployed if one["spec"]["template"]["spec"].get("subdomain") == namespace.name
    )
    recovery = output_of(sys.executable, "-m", "meshkit_chaos", "recover", tmp_path / "echo.yaml")
    assert recovery == "nothing to recover\n"  # the run is alive
    assert run.wait() == 0, system.output
    assert own not in namespace.kubectl("get", "namespaces", "--output=name")
    assert (tmp_path / "out/runs/trial/001/logs/echo-0/events.log").exists()
    denied = subprocess.run(
        ["kubectl", "delete", "pod", "echo-0", "--dry-run=server"], capture_output=True, text=True, check=False
    )
    assert "only the namespaces that runs created" in denied.stderr


@pytest.mark.sample("killed")
@pytest.mark.parametrize("killed", [False, True], ids=["complete", "killed"])
def test_the_jobs_script_leaves_nothing_and_exports_its_results(namespace, tmp_path, killed):
    """It waits for the watchdog, which would die with the pod. The manual's command imports the results from its log."""
    manifest = ROOT / "examples/etcd/kubernetes/job/job.yaml"
    namespace.kubectl("create", "--dry-run=server", f"--filename={manifest}")
    system = EchoSystem(namespace, workload(replicas=1)).describe(step("stop", "5s"), reach=None)
    shutil.copy(tmp_path / "echo.yaml", tmp_path / "running.yaml")
    (tmp_path / "out").symlink_to("results")
    env = os.environ | {"CLUSTER": "eu-1", "DOCUMENTS": str(tmp_path), "PATH": f"{Path(sys.executable).parent}:{os.defpath}"}
    env.pop("MESHKIT_CHAOS_HISTORY", None)
    command = yaml.safe_load(manifest.read_bytes())["spec"]["template"]["spec"]["containers"][0]["command"]
    with (
        (tmp_path / "output").open("wb") as log,
        subprocess.Popen(command, cwd=tmp_path, env=env, stdout=log, stderr=log) as job,
    ):
        system.wait_for_event("fault.injected")
        if killed:
            os.kill(int(output_of("pgrep", "--parent", job.pid)), signal.SIGKILL)
    assert (job.returncode, system.find_leftovers()) == (137 if killed else 0, []), system.output
    (home := tmp_path / "home").mkdir()
    (line,) = re.findall(r"logs job/meshkit-chaos \| (.*)", (ROOT / "docs" / "systems/kubernetes.md").read_text())
    script = f"cat ../output | {line} && meshkit-chaos history list --format json"
    assert "eu-1" in subprocess.run(["sh", "-c", script], cwd=home, env=env, check=True, capture_output=True, text=True).stdout
