"""Tests that commands act only on the chosen cluster, and that an undo goes to the cluster of its fault."""

import asyncio
import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from meshkit_chaos import api
from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.environments.kinds.kubernetes.client.kubeconfig import choose_context, load_context
from meshkit_chaos.environments.kinds.kubernetes.state import pin_commands
from meshkit_chaos.run.rollback.after_crash import read_events
from meshkit_chaos.scenario.environment_kinds.kubernetes.settings import CONTEXT_VARIABLE
from tests.support.environments.kubernetes.kube_test_cluster import (
    STEPS,
    async_test,
    fake_cluster_in,
    write_environment_file,
    write_json,
    write_scenario_file,
)

CLOSED_PORT = "https://127.0.0.1:1"


def write_kubeconfig(folder: Path, names: str) -> dict[str, str]:
    """Write a kubeconfig with a context for each letter, of which the last is current."""
    config = {
        "current-context": names[-1],
        "contexts": [{"name": name, "context": {"cluster": name}} for name in names],
        "clusters": [{"name": name, "cluster": {"server": f"{CLOSED_PORT}/{name}"}} for name in names],
    }
    return {"KUBECONFIG": str(write_json(folder / "contexts.json", config))}


@pytest.mark.parametrize(
    ("names", "pinned", "given", "chosen"),
    [("a", "", "", "a"), ("abc", "a", "", "a"), ("abc", "a", "b", "b"), ("abc", "", "b", "b")],
)
def test_the_option_precedes_the_pin_and_the_only_context(
    tmp_path: Path, names: str, pinned: str, given: str, chosen: str
) -> None:
    """The current context has no effect."""
    assert choose_context(pinned, write_kubeconfig(tmp_path, names) | {CONTEXT_VARIABLE: given}).name == chosen


@pytest.mark.parametrize(("names", "pinned"), [("ab", ""), ("b", "a")])
def test_an_ambiguous_or_missing_context_is_rejected(tmp_path: Path, names: str, pinned: str) -> None:
    """That also holds in a pod that has a kubeconfig, as a CI runner may."""
    with pytest.raises(CannotRun) as raised:
        choose_context(pinned, write_kubeconfig(tmp_path, names) | {"KUBERNETES_SERVICE_HOST": "127.0.0.1"})
    assert "--context" in raised.value.hint


def test_commands_get_the_chosen_context_as_their_current_one(tmp_path: Path) -> None:
    """The undo of a custom action must not follow ``kubectl config use-context``."""
    variables = pin_commands(choose_context("a", write_kubeconfig(tmp_path, "ab")), tmp_path)
    assert load_context("", variables).name == "a"


def test_the_api_takes_a_context(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """It replaces the pinned one."""
    monkeypatch.setenv("KUBECONFIG", write_kubeconfig(tmp_path, "ab")["KUBECONFIG"])
    write_environment_file(tmp_path, context="a")
    with pytest.raises(CannotRun, match="no context 'c'"):
        api.run(file=write_scenario_file(tmp_path, trial=[STEPS["kill"]]), context="c", out=tmp_path / "out")


@async_test
async def test_a_run_and_its_recovery_use_the_cluster_of_the_option(tmp_path: Path) -> None:
    """The file pins another cluster. Commands get the same context, and the recovery has only the journal."""

    async def command(*words: str, state: str = "state") -> tuple[int, str]:
        variables = os.environ | {"KUBECONFIG": paths, "MESHKIT_CHAOS_STATE": str(tmp_path / state)}
        argv = [sys.executable, "-m", "meshkit_chaos", *words]
        done = await asyncio.to_thread(
            subprocess.run, argv, cwd=tmp_path, env=variables, capture_output=True, text=True, check=False
        )
        return done.returncode, done.stdout + done.stderr

    async with fake_cluster_in(tmp_path):
        own = choose_context("", os.environ)
        paths = os.pathsep.join([write_kubeconfig(tmp_path, "p")["KUBECONFIG"], os.environ["KUBECONFIG"]])
        write_environment_file(tmp_path, context="p")
        file = write_scenario_file(tmp_path, trial=[STEPS["partition"]])
        probe = {"command": ["sh", "-c", f"grep -q {own.name} $(echo $KUBECONFIG | cut -d: -f1)"], "timeout": "10s"}
        scenarios = json.loads(file.read_text()) | {"indicators": {"answers": {"probe": probe}}}
        scenarios["scenarios"][0]["steady_state"]["for"] = "3s"
        write_json(file, scenarios)
        code, output = await command("run", "--allow-commands", "--out=out", f"--context={own.name}")
        assert str(own) in output, output
        run = tmp_path / "out/runs/trial/001"
        assert read_events(run).started.cluster == own.cluster.server
        code, output = await command("run", "--allow-commands", "--env=staging", "--context=p", "--out=other")
        assert (code, "but you chose the context p" in " ".join(output.split())) == (2, True), output

        lines = (run / "journal.jsonl").read_text().splitlines(keepends=True)
        injected = next(number for number, line in enumerate(lines) if '"fault.injected"' in line)
        (run / "journal.jsonl").write_text("".join(lines[: injected + 1]))
        for words in ([], ["--env=staging.yaml"]):
            code, output = await command("recover", str(run), *words, state="elsewhere")
            assert (code, f"acted on the cluster at {own.cluster.server}" in output) == (3, True), output
        code, output = await command("recover", str(run), f"--context={own.name}", state="elsewhere")
        assert code == 0, output
