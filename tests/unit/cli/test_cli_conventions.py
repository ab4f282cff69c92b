"""--verbose and --quiet, shell completion, and the commands that list faults and scenarios."""

import json
import logging
from pathlib import Path

import pytest

from meshkit_chaos.base.logs import add_redactor, clear_redactors, logger
from meshkit_chaos.faults import CATALOGUE
from tests.support.run.in_process_cli import command


@pytest.fixture(autouse=True)
def starter(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert command("init", "--simulated").code == 0


def test_secrets_are_removed_from_arguments_and_tracebacks(caplog):
    """Every handler gets the redacted text, also one that another program installed."""
    add_redactor(lambda text: text.replace("hunter2", "***"))
    add_redactor(lambda text: text.replace("swordfish", "***"))
    try:
        with caplog.at_level(logging.DEBUG, logger.name):
            logger.debug("token %s", "hunter2", exc_info=ValueError("swordfish"))
    finally:
        clear_redactors()
    assert caplog.text.count("***") == 2


def test_annotations_of_notify_lint_reach_github_intact():
    """The annotations of `notify lint` are not escaped, unlike workflow commands in other output."""
    Path("chaos-notify.yaml").write_text("version: 1\nchanels: []\n")
    assert command("notify", "lint", "--format", "github").out.startswith("::error ")


def test_every_fault_is_listed():
    """The text and JSON output both list every fault in the catalogue."""
    assert [line.split()[0] for line in command("list", "faults").out.splitlines()] == list(CATALOGUE)
    assert [fault["kind"] for fault in json.loads(command("list", "faults", "--format", "json").out)] == list(CATALOGUE)


def test_scenarios_are_listed_as_run_selects_them(golden):
    """Listing uses the same selection as `run`, but runs nothing."""
    assert command("list", "scenarios").out == golden
    (listed,) = json.loads(command("list", "scenarios", "leader-*", "--format", "json").out)
    assert (listed["id"], listed["faults"]) == ("leader-killed", ["kill"])
    assert not Path("chaos-results").exists()
