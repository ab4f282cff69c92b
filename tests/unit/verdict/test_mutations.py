"""Tests mutating samples: which mutants an objective detects, which survive, and that the record is unchanged."""

from dataclasses import replace

import pytest
from msgspec import structs

from meshkit_chaos.slo import Band, Duration, Indicator, Objective
from meshkit_chaos.verdict.evaluation import judge
from meshkit_chaos.verdict.mutations import MUTATIONS, Mutant, evaluate_mutants
from tests.support.verdict.synthetic_run import CONVERGE, ERRORS, MS, ONE_LEADER, S, SyntheticRun, leader_killed

TIMED = ["never recovers", "recovers late", "vanishes", "is NaN", "stays flat", "is not sampled"]


def mutants_by_name(staged: SyntheticRun) -> dict[str, Mutant]:
    return {mutant.mutation: mutant for mutant in evaluate_mutants(staged.record())}


def with_query(query: str, band: str = "== 1") -> SyntheticRun:
    return SyntheticRun(indicators=(structs.replace(ONE_LEADER, query=query, band=Band.parse(band)),))


def test_sound_objective_detects_every_mutation() -> None:
    """A ``converge`` objective with a plain query passes under no mutation, and fails if the indicator is bad for too long."""
    found = mutants_by_name(SyntheticRun())
    assert list(found) == TIMED
    assert not any(mutant.survives for mutant in found.values())
    assert {name: found[name].verdict for name in TIMED[:2]} == {"never recovers": "fail", "recovers late": "fail"}
    assert {found[name].verdict for name in TIMED[2:]} == {"inconclusive"}


def test_a_query_that_makes_up_data_is_caught() -> None:
    """``or vector(1)`` reports health when there is no data, so the objective can pass although its metric is gone."""
    optional = Objective(
        id="converges", form="converge", indicator="one-leader", within=Duration(5 * S), disturbance="optional"
    )
    staged = replace(with_query("sum(is_leader) or vector(1)"), objectives=(optional,))
    assert not mutants_by_name(staged)["vanishes"].survives  # unknown, because responding members stopped exporting it
    skipping = structs.replace(staged.indicators[0], missing="skip")
    found = mutants_by_name(replace(staged, indicators=(skipping,)))
    assert found["vanishes"].survives
    assert not found["never recovers"].survives


def test_an_objective_that_cannot_fail_is_caught() -> None:
    """If no samples can make the query bad, the mutant in which the system never recovers survives."""
    optional = structs.replace(CONVERGE, disturbance="optional")
    staged = replace(with_query("clamp(sum(is_leader), 1, 1)"), objectives=(optional,))
    found = mutants_by_name(staged)
    assert found["never recovers"].survives
    assert found["recovers late"].survives
    assert found["vanishes"].verdict == "inconclusive"


def test_staying_flat_may_pass_where_no_disturbance_is_required() -> None:
    """An objective that requires no disturbance may pass on flat samples, but must detect the other mutations."""
    staged = SyntheticRun(objectives=(structs.replace(CONVERGE, disturbance="optional"),))
    flat = mutants_by_name(staged)["stays flat"]
    assert (flat.verdict, flat.must, flat.survives) == ("pass", False, False)
    assert not any(mutant.survives for mutant in mutants_by_name(staged).values())


def test_stay_objectives_are_tried_in_their_phase() -> None:
    """A ``stay`` objective is mutated within its phase, and the late recovery mutation does not apply to it."""
    staged = SyntheticRun(objectives=(Objective(id="stays", form="stay", indicator="one-leader", during="baseline"),))
    found = mutants_by_name(staged)
    assert "recovers late" not in found
    assert found["never recovers"].verdict == "fail"
    assert not any(mutant.survives for mutant in found.values())


def test_counter_that_never_recovers_keeps_rising() -> None:
    """For a counter, the "never recovers" mutation rises for ever, because a constant value would be healthy."""
    staged = SyntheticRun(
        indicators=(ONE_LEADER, ERRORS),
        objectives=(Objective(id="quiet", form="converge", indicator="errors", within=Duration(5 * S)),),
        series={
            "is_leader": leader_killed(),
            "errors_total": lambda member, at: float(max(0, min(at, 4 * S) - 3 * S) // (100 * MS)) if member == "m2" else 0.0,
        },
    )
    found = mutants_by_name(staged)
    assert found["never recovers"].verdict == "fail"
    assert not any(mutant.survives for mutant in found.values())


@pytest.mark.parametrize(
    "query", ["sum(is_leader)", "max(is_leader)", "sum(max_over_time(is_leader[1s]))", "count(is_leader == 1)"]
)
def test_range_and_filter_queries_can_be_made_bad(query: str) -> None:
    """Range functions and filters delay or hide changes, but a mutation can still make them permanently bad."""
    found = mutants_by_name(with_query(query))
    assert "never recovers" not in found or not found["never recovers"].survives


def test_only_passing_counted_objectives_are_mutated() -> None:
    """Failed and informational objectives are not mutated, and an empty record gives no mutants."""
    failed = SyntheticRun(series={"is_leader": leader_killed(8 * S)})
    assert mutants_by_name(failed) == {}
    informational = SyntheticRun(objectives=(structs.replace(CONVERGE, informational=True),))
    assert mutants_by_name(informational) == {}
    empty = replace(SyntheticRun().record(), entries=())
    assert list(evaluate_mutants(empty)) == []


def test_mutation_can_use_a_changed_scenario() -> None:
    """If another scenario is given, its objectives are used instead of the recorded ones."""
    staged = SyntheticRun()
    changed = structs.replace(staged.scenario, objectives=(structs.replace(CONVERGE, id="other", within=Duration(4 * S)),))
    assert {mutant.objective for mutant in evaluate_mutants(staged.record(), scenario=changed)} == {"other"}


def test_the_record_is_left_as_it_is() -> None:
    """Mutation does not modify the record, which evaluates as before."""
    record = SyntheticRun().record()
    before = judge(record)
    list(evaluate_mutants(record))
    assert judge(record) == before


def test_unparsable_query_gives_no_mutants() -> None:
    """An unparsable query has no passing objective, so there is nothing to mutate."""
    broken = Indicator(name="one-leader", query="sum(", band=Band.parse("== 1"))
    assert list(evaluate_mutants(SyntheticRun(indicators=(broken,)).record())) == []


def test_mutation_table_lists_every_mutation() -> None:
    """The table of mutations has exactly the expected entries, in order."""
    assert list(MUTATIONS) == TIMED
