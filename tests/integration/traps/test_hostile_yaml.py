"""Trap 26: hostile YAML files. Each is rejected with a position, within 200 MB. ``bench`` measures the parsing cost."""

import json
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

from tests.support.run.virtual_runs import ENVIRONMENT, scenario_file_text

MEMORY_LIMIT_BYTES = 200 * 2**20
ALIASES = "\n".join(f"a{number}: &a{number} [{', '.join([f'*a{number - 1}'] * 9)}]" for number in range(1, 12))


def make_alias_bomb() -> bytes:
    return f"a0: &a0 [x, x]\n{ALIASES}\n".encode()


def make_huge_file() -> bytes:
    return scenario_file_text().encode() + b"# padding\n" * (3 * 2**20)


HOSTILE: dict[str, Callable[[], bytes]] = {
    "alias bomb": make_alias_bomb,
    "10,000 deep, flow": lambda: b"a: " + b"[" * 10_000 + b"]" * 10_000,
    "10,000 deep, flow, open": lambda: b"{a: " * 10_000,
    "10,000 deep, block": lambda: b"\n".join(b" " * depth + b"a:" for depth in range(10_000)),
    "duplicate key": lambda: scenario_file_text().replace("timeout: 60s", "timeout: 60s\n    timeout: 90s").encode(),
    "python tag": lambda: b"version: !!python/object/apply:os.system ['touch pwned']\n",
    "custom tag": lambda: b"version: !secret x\n",
    "30 MB": make_huge_file,
    "not UTF-8": lambda: scenario_file_text().replace("A killed leader", "A killed l\xe4der").encode("latin-1"),
    "truncated UTF-16": lambda: scenario_file_text().encode("utf-16")[:-1],
    "nothing but noughts": lambda: b"\0" * 4096,
    "100,000 keys": lambda: b"".join(b"k%d: 1\n" % number for number in range(100_000)),
    "one long line": lambda: b"title: " + b"x" * (2**21 - 100),
    "many documents": lambda: b"---\na: 1\n" * 1000,
    "merge key": lambda: b"a: &a {x: 1}\nb:\n  <<: *a\n",
    "recursive alias": lambda: b"a: &a [*a]\n",
    "empty": lambda: b"",
    "a number that is too big": lambda: scenario_file_text().replace("version: 1", "version: " + "9" * 4000).encode(),
    "expensive text": lambda: b'a: "' + b"\\x41" * 200_000 + b'"',
}


LINT_PROGRAM = """
import contextlib, io, json, sys
from pathlib import Path
from meshkit_chaos.cli import app, reduce_gc_frequency
reduce_gc_frequency()
for file in sorted(Path().glob("*/chaos-scenarios.yaml")):
    with contextlib.redirect_stdout(io.StringIO()) as said, contextlib.redirect_stderr(said):
        code = app.run(["lint", str(file)])
    # not ru_maxrss: that outlives exec, and would be the peak of the test process that forked this one
    kilobytes = int(open("/proc/self/status").read().partition("VmHWM:")[2].split()[0])
    print(json.dumps({"name": file.parent.name, "code": code, "kilobytes": kilobytes, "said": said.getvalue()}))
"""


def find_lint_defects(answer: dict[str, Any]) -> list[str]:
    """Return what is wrong with lint's result for one file."""
    output = answer["said"]
    checks = {
        f"ends with {answer['code']}": answer["code"] != 4,
        f"takes {answer['kilobytes']} kB": answer["kilobytes"] * 1024 >= MEMORY_LIMIT_BYTES,
        "names no place": "chaos-scenarios.yaml:" not in output,
        "shows a traceback": "Traceback" in output,
        "floods the terminal": len(output) >= 100_000,
    }
    return [what for what, found in checks.items() if found]


def test_trap_26_hostile_yaml_is_rejected(tmp_path: Path) -> None:
    """Each file is rejected with its name and position and exit code 4, within 200 MB, and nothing in it is executed.

    One fresh process reads all files, so memory from earlier tests does not count and start-up happens once.
    """
    for name, text in HOSTILE.items():
        folder = tmp_path / name
        folder.mkdir()
        (folder / "chaos-scenarios.yaml").write_bytes(text())
        (folder / "lab.yaml").write_text(ENVIRONMENT, encoding="utf-8")
    ended = subprocess.run([sys.executable, "-c", LINT_PROGRAM], cwd=tmp_path, capture_output=True, text=True, check=True)
    answers = [json.loads(line) for line in ended.stdout.splitlines()]
    assert {answer["name"] for answer in answers} == HOSTILE.keys()
    assert {answer["name"]: found for answer in answers if (found := find_lint_defects(answer))} == {}
    assert not list(tmp_path.rglob("pwned"))
