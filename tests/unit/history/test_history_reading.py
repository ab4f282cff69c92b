"""Tests that queries on the index return the same results as a simple filter over all values."""

from collections.abc import Sequence
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec import structs

from meshkit_chaos.dashboard.cache import CachedReader
from meshkit_chaos.history.in_memory import HistoryAsOf, MemoryHistory
from meshkit_chaos.history.index import queries, writes
from meshkit_chaos.history.index.reader import IndexReader, LazyReader
from meshkit_chaos.history.model import (
    HistoryReader,
    OverviewReader,
    PastInvocation,
    PastObjective,
    PastRun,
    PastScenario,
    ResultQuery,
)
from meshkit_chaos.history.store import History
from meshkit_chaos.history.views.renames import RenamingReader
from meshkit_chaos.verdict.model import VerdictName
from tests.support.history.history_builder import SCENARIOS, open_test_history
from tests.support.thoroughness import examples

VERDICTS: tuple[VerdictName, ...] = ("pass", "fail", "inconclusive", "invalid", "not-run")
SUBJECTS = ({}, {"version": "1"}, {"version": "2", "branch": "main"}, {"branch": "main"})


def reference_query(everything: Sequence[PastScenario], ask: ResultQuery) -> tuple[PastScenario, ...]:
    """Apply a ``ResultQuery`` in the simplest possible way, as a reference for the index."""
    found: list[PastScenario] = []
    taken: dict[str, int] = {}
    for one in sorted(everything, key=lambda past: (past.at, past.invocation), reverse=True):
        fits = (
            (not ask.scenarios or one.scenario in ask.scenarios)
            and (not ask.environment_class or one.environment_class == ask.environment_class)
            and ask.subject.items() <= one.subject.items()
            and (not ask.verdicts or one.verdict in ask.verdicts)
            and (ask.since is None or one.at >= ask.since)
            and (ask.before is None or one.at < ask.before)
            and (ask.invalidated or one.counts)
        )
        if fits and (ask.newest is None or taken.get(one.scenario, 0) < ask.newest):
            taken[one.scenario] = taken.get(one.scenario, 0) + 1
            found.append(one)
    return tuple(found)


@st.composite
def past_invocations(draw: st.DrawFn) -> list[tuple[PastInvocation, tuple[PastScenario, ...]]]:
    count = draw(st.integers(0, 8))
    out = []
    for number in range(count):
        name, at = f"{number:026d}", draw(st.integers(0, 5))
        subject = draw(st.sampled_from(SUBJECTS))
        invocation = PastInvocation(
            invocation=name, at=at, subject=subject, verdict=draw(st.sampled_from(VERDICTS)), environment="clean",
            sentence="it did", tool="0", file_digest="d", announced=SCENARIOS,
        )  # fmt: skip
        chosen = draw(st.lists(st.sampled_from(SCENARIOS), unique=True))
        out.append((invocation, tuple(draw(past_scenarios(invocation, scenario)) for scenario in chosen)))
    return out


@st.composite
def past_scenarios(draw: st.DrawFn, invocation: PastInvocation, scenario: str) -> PastScenario:
    runs = tuple(
        PastRun(
            run=f"{invocation.invocation}-{scenario}-{number}", number=number, verdict="pass", outcome="completed",
            environment="clean", started=1, ended=2, environment_class="lab", plan_digest="p", journal_digest="j", seed=3,
            tool="0", binaries={"a": "b"}, invalidated=draw(st.sampled_from(["", "", "", "bad lab"])),
            objectives=(PastObjective(name="it", verdict="pass", sentence="ok", lo=1, hi=draw(st.none() | st.just(2))),),
        )
        for number in range(draw(st.integers(0, 2)))
    )  # fmt: skip
    return PastScenario(
        invocation=invocation.invocation, scenario=scenario, title="", verdict=draw(st.sampled_from(VERDICTS)), sentence="",
        at=invocation.at, subject=invocation.subject, environment="clean", tags=("x",), objectives={"it": "pass"},
        environment_class=draw(st.sampled_from(["lab", "staging", ""])), runs=runs,
    )  # fmt: skip


QUERIES = st.builds(
    ResultQuery,
    scenarios=st.lists(st.sampled_from((*SCENARIOS, "none")), max_size=3).map(tuple),
    environment_class=st.sampled_from(["", "", "lab"]),
    subject=st.sampled_from((*SUBJECTS, {"version": "9"})),
    verdicts=st.sampled_from([(), (), ("pass",), ("pass", "fail")]),
    since=st.none() | st.integers(0, 5),
    before=st.none() | st.integers(0, 6),
    newest=st.none() | st.integers(1, 3),
    invalidated=st.booleans(),
)


def fill_index(history: History, pasts: Sequence[tuple[PastInvocation, tuple[PastScenario, ...]]]) -> None:
    with history.database.writing() as connection:
        for invocation, scenarios in pasts:
            writes.put_invocation(connection, invocation, scenarios, bundle="b")


def clear_index(history: History) -> None:
    with history.database.writing() as connection:
        for invocation in history.bundles():
            writes.delete_invocation(connection, invocation)


@pytest.mark.parametrize("few", [1000, 1])
def test_queries_match_the_reference_filter(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, few: int) -> None:
    """For any history and query, the index returns the same results as the reference, newest first, with either query plan."""
    monkeypatch.setattr(queries, "_RARE_SUBJECT_LIMIT", few)
    with open_test_history(tmp_path / "history") as history:

        @settings(max_examples=examples(30), deadline=None)
        @given(pasts=past_invocations(), asks=st.lists(QUERIES, min_size=1, max_size=5))
        def law(pasts: list[tuple[PastInvocation, tuple[PastScenario, ...]]], asks: list[ResultQuery]) -> None:
            clear_index(history)
            fill_index(history, pasts)
            every = [one for _, scenarios in pasts for one in scenarios]
            for ask in asks:
                found = history.results(ask)
                assert sorted(found, key=sort_key) == sorted(reference_query(every, ask), key=sort_key), ask
                assert [(one.at, one.invocation) for one in found] == sorted(
                    ((one.at, one.invocation) for one in found), reverse=True
                )
            with history.database.reading() as connection:
                assert list(map(LazyReader(connection).results, asks)) == list(map(history.results, asks))
            newest = reference_query(every, ResultQuery(newest=1, invalidated=True))
            assert sorted(history.known(), key=sort_key) == sorted(
                (structs.replace(one, runs=()) for one in newest), key=sort_key
            )

        law()


def sort_key(past: PastScenario) -> tuple[int, str, str]:
    return past.at, past.invocation, past.scenario


def test_invocations_are_listed_newest_first_within_bounds(tmp_path: Path) -> None:
    """Invocations are listed newest first. ``since`` is inclusive and ``before`` is exclusive."""
    with open_test_history(tmp_path / "history") as history:
        for at in range(4):
            invocation = PastInvocation(
                invocation=f"{at:026d}", at=at, subject={}, verdict="pass", environment="clean", sentence="", tool="",
                file_digest="", announced=(),
            )  # fmt: skip
            fill_index(history, [(invocation, ())])
        assert [one.at for one in history.invocations()] == [3, 2, 1, 0]
        assert [one.at for one in history.invocations(since=1, before=3)] == [2, 1]


def test_every_reader_implements_every_method() -> None:
    """Each reader overrides every ``HistoryReader`` method, because an inherited stub would silently return None."""
    methods = {name for name in vars(HistoryReader) if not name.startswith("_")}
    readers = [IndexReader, MemoryHistory, HistoryAsOf, CachedReader, RenamingReader]
    assert {one for one in HistoryReader.__subclasses__() if one is not OverviewReader} <= {*readers, *IndexReader.__mro__}
    for reader in readers:
        assert [name for name in methods if getattr(reader, name) is getattr(HistoryReader, name)] == [], reader
