"""Tests that CI agents never run untrusted console text as a command, and that intended commands still work."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.run.in_process_cli import command, write_scenario_files
from tests.support.run.virtual_runs import SCENARIO, scenario_file_text, scenario_text


def contains_ci_command(text: str) -> bool:
    """Return whether the GitHub or Azure agent would find a command in the text, ignoring zero-width characters."""
    for line in re.split(r"[\r\n]", re.sub("[\u200b-\u200f]", "", text)):
        if re.match(r"\s*::[a-z-]+( .*?)?::", line, re.IGNORECASE) or re.search(r"##(vso)?\[", line, re.IGNORECASE):
            return True
    return False


def test_ascii_encoding_does_not_bypass_sanitizer() -> None:
    """If the environment requests ASCII, the output is still UTF-8 and is still escaped."""
    script = "import click, sys\nfrom meshkit_chaos.cli.escaping import sanitized_output\n"
    script += "with sanitized_output(): click.echo('::error::\u2713')"
    done = subprocess.run(
        [sys.executable, "-c", script], env={"PYTHONIOENCODING": "ascii"}, capture_output=True, timeout=300, check=True
    )
    assert done.stdout.decode() == ": :error::\u2713\n"


@pytest.mark.parametrize("form", ["text", "json"])
def test_titles_and_names_cannot_inject_commands(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, form: str) -> None:
    """Titles and ids are escaped in a plan, in a verdict and in the error for an unknown id."""
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    head = re.sub("title: .*", 'title: "the ##[section] mark, ##vso[task.complete]"', SCENARIO)
    file = write_scenario_files(tmp_path / "docs", scenario_file_text(scenario_text(head=head)))
    for words in (
        ("plan", "--file", file, "--format", form),
        ("run", "--file", file, "--format", form, "--seed", "1", "--out", tmp_path / "out"),
        ("run", "--file", file, "--out", tmp_path / "other", "::error::x"),
    ):
        ended = command(*words)
        assert ended.out + ended.err
        assert "Traceback" not in ended.err
        assert not contains_ci_command(ended.out + ended.err)
