"""Tests that an export has a bounded size, shows the whole history, and works without evidence."""

from hypothesis import given
from hypothesis import strategies as st

from meshkit_chaos.dashboard.export_selection import select_detailed, select_pages
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.verdict.model import VerdictName
from tests.support.gate.gate_builders import make_history, make_invocation, make_result, make_run


def make_night(night: int, verdict: VerdictName = "pass", *, cluster: int = 0, **changes: object) -> PastScenario:
    """Build the result of one cluster, ``night`` nights ago."""
    name = f"N{night:04d}C{cluster:03d}"
    changes.setdefault("runs", (make_run(verdict, prefix=name),))
    return make_result(verdict, hours=2 + 24 * night, commit=f"c{night}", invocation=name, **changes)


@given(st.lists(st.sampled_from(["pass", "pass", "pass", "fail", "inconclusive"]), max_size=80), st.integers(1, 12))
def test_selection_is_bounded_and_has_the_newest_problems(verdicts: list[VerdictName], count: int) -> None:
    """In any input order, the newest invocation is selected, as is each of the newest ``count`` that did not pass."""
    invocations = [make_invocation([make_night(night, verdict)]) for night, verdict in enumerate(verdicts)]
    selected = select_detailed(invocations, count)
    assert selected == select_detailed(invocations[::-1], count)
    assert len(set(selected)) == min(count, len(invocations))
    required = [*invocations[:1], *(past for past in invocations[:count] if past.verdict != "pass")]
    assert {past.invocation for past in required} <= set(selected)


def test_failing_clusters_get_run_pages_first() -> None:
    """A failed run gets a page although many clusters passed later, and ``select_detailed`` predicts the invocations."""
    results = [make_night(0, "fail" if cluster == 0 else "pass", cluster=cluster) for cluster in range(300)]
    history = make_history(*results)
    selection = select_pages(history, 50)
    assert selection.invocations == select_detailed(history.invocations())
    assert selection.runs[results[0].invocation] == {results[0].runs[0].run}
    assert len(selection.runs) == 50
