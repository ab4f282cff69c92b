"""The reports show a command that repeats a run in the same environment."""

import html
import re
import shlex
from pathlib import Path

import pytest

from tests.support.gate.sample_project import FAST, MESH, SLOW, write_scenarios
from tests.support.run.in_process_cli import command


@pytest.mark.parametrize("name", ["slow.yaml", "my lab.yaml", "it's.yml"])
def test_the_command_fails_again_in_the_chosen_environment(tmp_path, monkeypatch, name):
    """The scenario would pass in the environment that its file names."""
    monkeypatch.chdir(tmp_path)
    write_scenarios("a")
    Path("mesh.yaml").write_text(MESH % FAST)
    Path(name).write_text(MESH % SLOW)
    assert command("run", "--env", name, "--out", "first").code == 1
    (line,) = re.findall(r"`meshkit-chaos (run .*?)`", Path("first/summary.md").read_text())
    assert line in html.unescape(Path("first/report.html").read_text())
    assert command(*shlex.split(line), "--out", "second").code == 1
