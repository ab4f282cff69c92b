"""Tests that a miss which a busy machine excused is not cleared by a lucky rerun."""

import json
import shlex
import sqlite3
from contextlib import closing
from pathlib import Path
from typing import Final

import pytest

from meshkit_chaos.history.model import RunDetails
from meshkit_chaos.slo.json_codec import encode
from tests.support.gate.gate_commands import run_gate_check
from tests.support.gate.git_repository import commit_all, init_repository
from tests.support.run.in_process_cli import command, write_scenario_files
from tests.support.run.virtual_runs import scenario_file_text, scenario_text

OBJECTIVE: Final = "converge-one-leader"


@pytest.mark.parametrize("spread", ["", "spread: 2s"])
def test_the_suggested_command_opens_the_gate(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, spread: str) -> None:
    """The window is the scenario's or the nightly run's. A simulation is never busy, so the index gets the excuse by hand."""
    init_repository(tmp_path, monkeypatch)
    write_scenario_files(Path(), scenario_file_text(scenario_text(more=spread)))
    commit = commit_all("a build")
    labels = (f"--subject=commit={commit}", "--subject=branch=main", "--subject=trigger=nightly")
    for seed in ("1", "2"):
        assert command("run", "--spread=5s", "--seed", seed, "--out", f"results/{seed}", *labels).code == 0
        assert command("history", "import", f"results/{seed}").code == 0
    monkeypatch.setattr("meshkit_chaos.gate.check.refresh_verdicts", lambda *_: None)  # it would remove the excuse
    with closing(sqlite3.connect("chaos-history/index.sqlite")) as index, index:
        details = encode(RunDetails(busy=True, excused=(OBJECTIVE,))).decode()
        index.execute("UPDATE run_details SET details = ? WHERE rowid = 1", [details])
    (item,) = json.loads(run_gate_check("--policy-ref", "main", "--format", "json", subject=commit).out)["items"]
    assert command(*shlex.split(item["commands"][0])[1:], "--out", "results/3").code == 0
    assert command("history", "import", "results/3").code == 0
    assert run_gate_check("--policy-ref", "main", subject=commit).code == 0
