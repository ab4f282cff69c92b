"""--verbose and --quiet, shell completion, and the commands that list faults and scenarios."""

import json
import logging
import os
import subprocess
import sys
from pathlib import Path

import pytest

from meshkit_chaos.base.logs import add_redactor, clear_redactors, logger
from meshkit_chaos.faults import CATALOGUE
from tests.support.run.in_process_cli import command


@pytest.fixture(autouse=True)
def starter(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert command("init", "--simulated").code == 0


@pytest.mark.parametrize("words", [("-q", "run"), ("run", "--quiet"), ("list", "-q", "scenarios"), ("lint", "-q")])
def test_quiet_prints_only_data(words):
    """The option is accepted before and after the command."""
    ended = command(*words, "--format", "json")
    assert (ended.code, ended.err) == (0, "")
    json.loads(ended.out)


def test_quiet_still_prints_errors():
    """Errors are printed despite --quiet, and the option does not carry over to the next command."""
    assert command("run", "-q", "--file", "absent.yaml").err.startswith("error: ")
    assert command("lint").err


def test_verbose_adds_debug_messages_only_on_stderr():
    """--verbose adds debug messages to stderr only, and combining it with --quiet is a usage error."""
    normal, verbose = (command("run", "--format", "json", *more) for more in ((), ("-v",)))
    assert "debug: " not in normal.err
    assert "debug: journal entry 0" in verbose.err
    assert json.loads(verbose.out)["verdict"] == "pass"
    assert command("-v", "run", "-q").code == 4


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


def test_verbose_does_not_print_the_password_of_a_git_url():
    """Git commands are logged, but without the password in the URL."""
    assert command("run", "--out", "out").code == command("history", "import", "out").code == 0
    ended = command("history", "push", "-v", "git+http://user:hunter2@127.0.0.1:1/history.git")
    assert "debug: git" in ended.err
    assert "hunter2" not in ended.err


@pytest.mark.parametrize(("line", "offered"), [("ru", {"rule", "run"}), ("gate ch", {"check"}), ("run --sha", {"--shard"})])
def test_bash_completes_commands_and_options(line, offered):
    """The script that the manual tells users to load works in a real bash."""
    script = (
        'eval "$(_MESHKIT_CHAOS_COMPLETE=bash_source meshkit-chaos)"; '
        f"COMP_WORDS=(meshkit-chaos {line}); COMP_CWORD={len(line.split())}; "
        '_meshkit_chaos_completion meshkit-chaos; echo "${COMPREPLY[@]}"'
    )
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    assert set(subprocess.check_output(["bash", "-c", script], env=os.environ | {"PATH": path}, text=True).split()) == offered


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
