"""--verbose and --quiet, shell completion, and the commands that list faults and scenarios."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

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
