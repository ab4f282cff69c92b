"""Tests that environment variables set with ``--var`` appear in the run's record and in its repro command."""

import html
import json
import re
import shlex
from pathlib import Path

from meshkit_chaos.environments.templates import with_variables
from meshkit_chaos.scenario.loading import load_environment
from meshkit_chaos.verdict.journal.reader import read_record
from tests.support.run.in_process_cli import command, write_scenario_files
from tests.support.run.virtual_runs import ENVIRONMENT

WITH_VARIABLES = ENVIRONMENT + 'vars: {lease: "8", heartbeat: "1"}\n'


def test_variables_are_recorded_and_in_the_repro_command(tmp_path: Path) -> None:
    """The record and the verdict list the variables, and the printed command sets exactly the same values."""
    file, out = write_scenario_files(tmp_path, environment=WITH_VARIABLES), tmp_path / "out"
    assert command("run", "--file", file, "--seed", 7, "--out", out, "--var", "lease=12  s; rm").code == 0
    started = read_record(out / "runs" / "leader-killed" / "001").started
    assert started is not None
    assert started.plan.environment.vars == {"lease": "12  s; rm", "heartbeat": "1"}
    verdict = json.loads((out / "runs" / "leader-killed" / "001" / "verdict.json").read_bytes())
    assert (verdict["variables"], verdict["given"]) == ({"lease": "12  s; rm", "heartbeat": "1"}, ["lease"])
    printed = re.search(r"meshkit-chaos run leader-killed[^<]*", (out / "report.html").read_text(encoding="utf-8"))
    assert printed is not None
    words = shlex.split(html.unescape(printed[0]))
    assert words[words.index("--seed") :] == ["--seed", "7", "--var", "lease=12  s; rm"]


def test_persistent_environment_keeps_its_variables() -> None:
    """Variables that were set when an environment was started still apply to later runs on it."""
    described = load_environment(WITH_VARIABLES.encode(), path="lab.yaml").value
    assert described is not None
    up = with_variables(described, {"lease": "12"})
    assert (up.vars, up.given) == ({"lease": "12", "heartbeat": "1"}, ("lease",))
    assert with_variables(up, {}) == up
