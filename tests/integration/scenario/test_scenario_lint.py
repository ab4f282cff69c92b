"""Lint tests beyond the sample files: positions of inherited problems, exact name matching, and no guessing."""

import pytest

from meshkit_chaos.scenario.loading import load_environment, load_scenarios
from tests.support.paths import ROOT

DEMO = ROOT / "src/meshkit_chaos/demo"
LAB = load_environment((DEMO / "etcd-lab.yaml").read_bytes(), path="etcd-lab.yaml").value

HEAD = """version: 1
indicators:
  a: {promql: sum(up), good: "== 3"}
"""


def many_scenarios_yaml(count: int) -> bytes:
    body = "".join(
        f"  - {{id: s-{number}, title: One of many, steady_state: {{for: 2s, indicators: [a]}},\n"
        f"     steps: [{{fault: kill, id: k, target: {{role: leader}}, hold: 6s}}, {{wait: 1s}}],\n"
        f"     objectives: [{{converge: a, within: 5s}}, {{recover: a, within: 5s}}]}}\n"
        for number in range(count)
    )
    return (HEAD + "scenarios:\n" + body).encode()


@pytest.mark.parametrize("count", [500, 5_000])
def test_syntax_problems_are_capped_but_semantic_ones_are_not(count: int) -> None:
    """The first 200 grammar problems are reported with a count of the rest, whereas all semantic problems are reported."""
    data = many_scenarios_yaml(count)
    documents = (
        (data, 0),
        (data.replace(b"hold: 6s", b"hold: 6"), 201),
        (data.replace(b"converge: a", b"converge: b"), count),
    )
    for text, problems in documents:
        loaded = load_scenarios(text, path="x.yaml", environment=LAB)
        assert len(loaded.problems) == problems
        assert problems != 201 or f"{count - 200} more problems" in loaded.problems[0].message
