"""Tests for the YAML parser: YAML 1.2 values, editor-style positions, and resistance to hostile input."""

import json
import subprocess
import sys

from tests.support.paths import SUPPORT
from tests.support.scenario.hostile_texts import FEW_VALUES, REFUSED_EARLY

MEMORY_PROGRAM = """
import json
from tests.support.scenario.hostile_texts import FEW_VALUES, REFUSED_EARLY, TOO_LARGE
from meshkit_chaos.scenario.yaml.parser import parse_yaml
for name, hostile in {**REFUSED_EARLY, **FEW_VALUES, "too large": TOO_LARGE}.items():
    problems = parse_yaml(hostile.text(hostile.usual).encode(), path="x.yaml").problems
    places = [[problem.line, problem.column] for problem in problems]
    # not ru_maxrss: that outlives exec, and would be the peak of the test process that forked this one
    kilobytes = int(open("/proc/self/status").read().partition("VmHWM:")[2].split()[0])
    print(json.dumps({"name": name, "kilobytes": kilobytes, "places": places}))
"""


def test_no_document_takes_more_than_200_mb() -> None:
    """Bombs, deep nesting and huge files are rejected with a position within 200 MB, including the interpreter (trap 26).

    They are parsed in a separate process, so that memory used by other tests does not count.
    """
    command = [sys.executable, "-c", MEMORY_PROGRAM]
    ended = subprocess.run(command, cwd=(SUPPORT / "scenario"), capture_output=True, text=True, check=True)
    results = [json.loads(line) for line in ended.stdout.splitlines()]
    assert len(results) == len(REFUSED_EARLY) + len(FEW_VALUES) + 1
    assert [one["name"] for one in results if one["kilobytes"] * 1024 >= 200_000_000] == []
    assert [one["name"] for one in results if not one["places"] or min(min(place) for place in one["places"]) < 1] == []
