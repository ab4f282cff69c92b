"""Tests for detecting shell scripts that swallow the exit code of meshkit-chaos."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from meshkit_chaos.pipelines.swallowed_exit_codes import find_swallowed_failures, find_tool_calls

SWALLOWING_SCRIPTS = {
    "or true": "meshkit-chaos run || true",
    "or colon": "meshkit-chaos run --out x || :",
    "or echo": "meshkit-chaos run || echo 'chaos failed'",
    "or exit 0": "meshkit-chaos gate check || exit 0",
    "or, on the next line": "meshkit-chaos run --out x \\\n  --seed 1 || true",
    "kept and forgotten": "code=0\nmeshkit-chaos run || code=$?\necho $code",
    "errexit off": "set +e\nmeshkit-chaos run\nls",
    "semicolon true with errexit off": "set +e\nmeshkit-chaos run; true",
    "background": "meshkit-chaos run &\nsleep 1",
    "a condition without a failing branch": "if meshkit-chaos run; then echo good; fi",
    "a condition with an else that only talks": "if meshkit-chaos run; then echo good; else echo bad; fi",
    "negated": "! meshkit-chaos run",
    "and, not on the last line": "meshkit-chaos run && echo good\necho done",
    "module": "python -m meshkit_chaos run || true",
    "printed": 'echo "$(meshkit-chaos gate check)"',
    "exported": 'export OUT="$(meshkit-chaos gate check)"',
    "a local variable": "f() { local out=$(meshkit-chaos run); }\nf",
    "read from": "cat < <(meshkit-chaos run)",
    "a trap": "trap 'exit 0' EXIT\nmeshkit-chaos run",
    "another shell": "bash -c 'meshkit-chaos run; true'",
    "behind quotes": 'meshkit-chaos run --subject commit="$SHA" || true',
}
PROPAGATING_SCRIPTS = {
    "plain": "meshkit-chaos run",
    "not the last, with errexit": "meshkit-chaos run\necho done",
    "exec": "set +e\nexec meshkit-chaos run",
    "kept and taken over": "code=0\nmeshkit-chaos run || code=$?\ncat summary\nexit $code",
    "kept with errexit off": 'set +e\nmeshkit-chaos run\ncode=$?\nls\nexit "$code"',
    "or a failure": "meshkit-chaos run || exit 1",
    "or a failure with words": "meshkit-chaos run || { echo bad; exit 1; }",
    "a condition with a failing branch": "if ! meshkit-chaos run; then\n  echo bad\n  exit 1\nfi",
    "an assignment": 'out="$(meshkit-chaos gate check)"\necho "$out"',
    "an assignment behind another": "n=$(date); out=$(meshkit-chaos run --seed $(date +%N))\necho $out",
    "in a subshell": "(cd . && meshkit-chaos run)",
    "an argument of its own": 'meshkit-chaos run --seed "$(date +%N)"',
    "a harmless trap": "trap 'ls' EXIT\nmeshkit-chaos run",
    "in a branch": "if [ -e x ]; then exec meshkit-chaos recover x; fi",
    "an operator inside of quotes": "meshkit-chaos run --subject 'note=a || true'",
    "commented out": "# meshkit-chaos run || true\nmeshkit-chaos run",
    "and, on the last line": "ls && meshkit-chaos run",
    "what does not judge": "meshkit-chaos --version || true",
}


@pytest.mark.parametrize("script", SWALLOWING_SCRIPTS.values(), ids=SWALLOWING_SCRIPTS.keys())
def test_swallowed_exit_code_is_reported(script: str) -> None:
    """Each of these scripts can exit with code 0 although meshkit-chaos failed."""
    found = list(find_swallowed_failures(script, errexit=True, pipefail=True))
    assert len(found) == 1
    assert found[0].explanation
    assert found[0].fix


@pytest.mark.parametrize("script", PROPAGATING_SCRIPTS.values(), ids=PROPAGATING_SCRIPTS.keys())
def test_propagated_exit_code_is_accepted(script: str) -> None:
    """Each of these scripts fails when meshkit-chaos does."""
    assert list(find_swallowed_failures(script, errexit=True, pipefail=True)) == []


@pytest.mark.parametrize(("table", "green"), [(SWALLOWING_SCRIPTS, True), (PROPAGATING_SCRIPTS, False)], ids=["lost", "kept"])
def test_script_tables_match_real_bash(table: dict[str, str], green: bool, tmp_path: Path) -> None:
    """With a failing meshkit-chaos, real bash exits with 0 for every swallowing script and for no propagating one."""
    for name in ("meshkit-chaos", "python"):
        (tmp_path / name).write_text("#!/bin/sh\nexit 1\n")
        (tmp_path / name).chmod(0o755)
    (tmp_path / "summary").touch()
    (tmp_path / "x").touch()
    for name, script in table.items():
        done = subprocess.run(
            ["bash", "--noprofile", "--norc", "-eo", "pipefail", "-c", script],
            cwd=tmp_path,
            env={"PATH": f"{tmp_path}:/usr/bin:/bin", "SHA": "4f1c9e2"},
            capture_output=True,
            check=False,
        )
        if name != "what does not judge":
            assert (done.returncode == 0) is green, f"{name}: {done}"


def test_a_pipe_keeps_the_exit_code_only_with_pipefail(golden) -> None:
    """`| tee` is the most common way to lose an exit code. GitHub's default shell has no pipefail, but `shell: bash` does."""
    script = "meshkit-chaos gate check | tee out.txt"
    assert [found.fix for found in find_swallowed_failures(script, errexit=True, pipefail=False)] == golden
    assert list(find_swallowed_failures(script, errexit=True, pipefail=True)) == []
    assert list(find_swallowed_failures(f"set -euo pipefail\n{script}", errexit=False, pipefail=False)) == []


def test_without_errexit_only_the_last_command_counts(golden) -> None:
    """An Azure script continues after a failure unless it sets errexit."""
    script = "meshkit-chaos run\necho done"
    assert [found.fix for found in find_swallowed_failures(script, errexit=False, pipefail=False)] == golden
    assert list(find_swallowed_failures(f"set -e\n{script}", errexit=False, pipefail=False)) == []
    assert list(find_swallowed_failures("echo begin\nmeshkit-chaos run", errexit=False, pipefail=False)) == []


def test_tool_calls_are_found_with_arguments() -> None:
    """Every call on a line is found, with its arguments and line number."""
    found = list(find_tool_calls("echo a\nmeshkit-chaos lint x.yaml && meshkit-chaos run --out y\n"))
    assert [(call.line.number, call.words) for call in found] == [(1, "lint x.yaml"), (1, "run --out y")]
    assert found[0].is_command("lint")
    assert not found[1].is_command("lint")
