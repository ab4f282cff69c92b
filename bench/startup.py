"""Measure the start-up time of commands, compared with a bare interpreter.

It uses the interpreter that runs it and the installed package. The target for interactive commands is half a second of CPU.
"""

import argparse
import resource
import shutil
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from importlib import resources
from pathlib import Path
from typing import Final

AIM_MS: Final = 60
TOO_SLOW_MS: Final = 100
READING: Final = "import click, msgspec, pydantic_core, yaml, hashlib, json, pathlib"
LIBRARIES: Final = {
    "lint": f"{READING}; import promql_parser; promql_parser.parse('up')",
    "gate check": f"{READING}; import cronsim, sqlite3, tarfile",
    "run": f"{READING}; import promql_parser, asyncio, httpx2, jinja2; httpx2.AsyncClient()",
    "watchdog": "import msgspec, asyncio, httpx2, httpcore2",
}
"""What a command would cost if our own code cost nothing."""
POLICY: Final = "version: 1\nmatch: commit\nsimulated: accepted\nrequirements: [{id: all, scenarios: ['*']}]\n"
SUBJECT: Final = "--subject=commit=9fceb02d"


def cpu_ms(command: Sequence[str], folder: Path) -> float:
    """Return the CPU time of one whole process, which equals the waiting time on an idle machine."""
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    done = subprocess.run(command, cwd=folder, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, check=False)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    if done.returncode:
        raise SystemExit(f"{' '.join(command)} ended with {done.returncode}")
    return (after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime) * 1000


def libraries_of(command: str) -> list[str]:
    return [sys.executable, "-c", f"import gc; gc.disable(); {LIBRARIES[command]}; gc.freeze()"]


def measure(times: int) -> dict[str, list[float]]:
    """Time each command, by its name in the table. They take turns, and the first turn only fills caches."""
    tool = shutil.which("meshkit-chaos", path=str(Path(sys.executable).parent)) or "meshkit-chaos"
    with tempfile.TemporaryDirectory() as name, resources.as_file(resources.files("meshkit_chaos") / "demo") as demo:
        folder = Path(name)
        shutil.copytree(demo, folder / "demo")
        for words in (["init", "--simulated"], ["run", SUBJECT, "--out", "night"], ["history", "import", "night"]):
            cpu_ms([tool, *words], folder)
        (folder / "chaos-gate.yaml").write_text(POLICY, encoding="utf-8")
        commands = {
            "python -c pass": [sys.executable, "-c", "pass"],
            "--version": [tool, "--version"],
            "--help": [tool, "--help"],
            "lint (demo)": [tool, "lint", "demo/chaos-scenarios.yaml"],
            "lint's libraries": libraries_of("lint"),
            "gate check": [tool, "gate", "check", SUBJECT],
            "gate's libraries": libraries_of("gate check"),
        }
        turns = [{title: cpu_ms(command, folder) for title, command in commands.items()} for _ in range(times + 1)]
        return {title: [turn[title] for turn in turns[1:]] for title in commands}


def table(found: dict[str, list[float]]) -> str:
    """Minimum and median, and the ratio of the minimum to that of a bare interpreter."""
    bare = min(found["python -c pass"])
    lines = [f"{'process':<16} {'min ms':>8} {'median ms':>10} {'x bare':>7}  aim"]
    for title, spans in found.items():
        judged = title.startswith("--")
        word = "" if not judged else "met" if min(spans) <= AIM_MS else "missed" if min(spans) <= TOO_SLOW_MS else "too slow"
        lines.append(
            f"{title:<16} {min(spans):>8.1f} {statistics.median(spans):>10.1f} {min(spans) / bare:>7.1f}  {word}".rstrip()
        )
    lines.append(f"aim for --version and --help: {AIM_MS} ms; over {TOO_SLOW_MS} ms is too slow")
    return "\n".join(lines)


def main() -> int:
    parser = argparse.ArgumentParser(description="Start-up times of meshkit-chaos as whole processes.")
    parser.add_argument("-n", type=int, default=10, help="how often each is started (default 10)")
    sys.stdout.write(table(measure(parser.parse_args().n)) + "\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
