"""Lint tests beyond the sample files: positions of inherited problems, exact name matching, and no guessing."""

from dataclasses import replace
from typing import Any

import pytest

from meshkit_chaos.base.errors import Problem
from meshkit_chaos.faults import CATALOGUE, Fault, Parameter
from meshkit_chaos.scenario.builders.fault_parameters import validate_fault_parameters
from meshkit_chaos.scenario.loading import LoadResult, load_environment, load_scenarios
from meshkit_chaos.scenario.model import FaultStep, ScenarioFile
from meshkit_chaos.scenario.yaml import problems as problem_collector
from meshkit_chaos.scenario.yaml.parser import parse_yaml
from meshkit_chaos.scenario.yaml.problems import Location, ProblemCollector
from meshkit_chaos.slo import Duration
from tests.support.paths import ROOT

DEMO = ROOT / "src/meshkit_chaos/demo"
LAB = load_environment((DEMO / "etcd-lab.yaml").read_bytes(), path="etcd-lab.yaml").value

HEAD = """version: 1
indicators:
  a: {promql: sum(up), good: "== 3"}
"""
SCENARIO_TEMPLATE = """
  - id: %s
    title: x
    steps: [{fault: kill, target: {count: 1}, hold: 2m}]
    objectives: [{converge: a, within: 5s}]
"""


def load(text: str, **more: Any) -> LoadResult[ScenarioFile]:
    return load_scenarios(text.encode(), path="x.yaml", **more)


def places(problems: tuple[Problem, ...]) -> list[str]:
    return [f"{problem.line}:{problem.column} {problem.rule}" for problem in problems]


def test_inherited_problem_is_reported_once_at_the_defaults() -> None:
    """A wrong reference in the defaults is one problem at the defaults, however many scenarios inherit it."""
    text = (
        HEAD
        + "defaults: {steady_state: {for: 1s, indicators: [aa]}}\nscenarios:"
        + SCENARIO_TEMPLATE % "one"
        + SCENARIO_TEMPLATE % "two"
    )
    assert places(load(text).problems) == ["4:49 MC101"]


def test_an_own_key_replaces_the_whole_default() -> None:
    """A scenario's own key replaces the default entirely, instead of being merged with it."""
    own = "    steady_state: {for: 2s, indicators: [a]}\n"
    text = (
        HEAD
        + "defaults: {rollback: {within: 3s, may_stay_bad: [a]}}\nscenarios:"
        + SCENARIO_TEMPLATE % "one"
        + own
        + "    rollback: {within: 9s}\n"
    )
    loaded = load(text)
    assert loaded.problems == ()
    assert loaded.value is not None
    scenario = loaded.value.scenarios[0]
    assert (scenario.rollback.within, scenario.rollback.verify) == (Duration.parse("9s"), ("a",))
    assert scenario.steady_state.lasting == Duration.parse("2s")


def test_broken_defaults_are_not_reported_for_each_scenario() -> None:
    """If the defaults themselves are invalid, scenarios are not also reported as lacking those keys."""
    text = (
        HEAD
        + "defaults: {steady_state: {for: 1, indicators: [a]}}\nscenarios:"
        + SCENARIO_TEMPLATE % "one"
        + SCENARIO_TEMPLATE % "two"
    )
    assert places(load(text).problems) == ["4:32 MC015"]


def test_broken_indicator_is_not_reported_as_unknown() -> None:
    """References to an indicator whose definition is invalid are not reported as unknown."""
    text = (
        HEAD.replace('"== 3"', "3")
        + "defaults: {steady_state: {for: 1s, indicators: [a]}}\nscenarios:"
        + SCENARIO_TEMPLATE % "one"
    )
    assert places(load(text).problems) == ["3:30 MC015"]


def test_names_match_exactly() -> None:
    """A name that contains another name is a different name (trap 16)."""
    text = (
        HEAD
        + "defaults: {steady_state: {for: 1s, indicators: [a]}}\nscenarios:"
        + SCENARIO_TEMPLATE % "node-1"
        + SCENARIO_TEMPLATE % "node-10"
    ).replace("objectives: [{converge: a", "objectives: [{converge: ab")
    assert {problem.rule for problem in load(text).problems} == {"MC101"}


def test_only_used_indicators_go_into_a_scenario() -> None:
    """A scenario holds the indicators that it refers to, in file order, and an unused indicator is a warning."""
    indicators = "".join(f'  {name}: {{promql: sum(up), good: "== 3"}}\n' for name in "bcdefg")
    uses = (
        "    steady_state: {for: 1s, indicators: [b]}\n    prerequisites: [{indicator: c}]\n"
        "    guard_rails: [{indicator: d, bad_for: 9s}]\n    rollback: {verify: [e]}\n"
    )
    steps = "steps: [{until: f, timeout: 1s}, {fault: kill"
    loaded = load(HEAD + indicators + "scenarios:" + (SCENARIO_TEMPLATE % "x").replace("steps: [{fault: kill", steps) + uses)
    assert places(loaded.problems) == ["9:3 MC114"]
    assert loaded.value is not None
    assert [indicator.name for indicator in loaded.value.scenarios[0].indicators] == list("abcdef")


def test_default_ids_are_the_kind_and_the_position() -> None:
    """A step without an id is named by its kind and its position among all steps, including those in branches."""
    steps = "[{wait: 1s}, {fault: kill, target: {}}, {parallel: [{wait: 1s}, [{fault: pause, target: {}}]]}, {revert: fault-2}]"
    body = (
        SCENARIO_TEMPLATE.replace("[{fault: kill, target: {count: 1}, hold: 2m}]", steps) % "x"
        + "    blast_radius: {members: 2}\n"
    )
    loaded = load(HEAD + "defaults: {steady_state: {for: 1s, indicators: [a]}}\nscenarios:" + body)
    assert loaded.value is not None
    outer = loaded.value.scenarios[0].steps
    assert [step.id for step in outer] == ["wait-1", "fault-2", "parallel-3", "revert-6"]
    assert isinstance(outer[1], FaultStep)
    assert [step.id for branch in getattr(outer[2], "branches", ()) for step in branch] == ["wait-4", "fault-5"]


def test_without_an_environment_nothing_is_guessed_about_it() -> None:
    """Metrics, members, roles and ports are only checked against an environment that is known."""
    text = (
        HEAD.replace("sum(up)", "sum(anything)")
        + "defaults: {steady_state: {for: 1s, indicators: [a]}}\nscenarios:"
        + SCENARIO_TEMPLATE % "x"
    )
    text = text.replace("{count: 1}", "{role: any, names: [n]}")
    assert load(text).problems == ()
    assert {problem.rule for problem in load(text, environment=LAB).problems} == {"MC104", "MC118"}


@pytest.mark.parametrize(("rounds", "rules"), [("200ms", []), ("3s", ["MC107"])])
def test_sample_interval_decides_which_limits_are_too_short(rounds: str, rules: list[str]) -> None:
    """The sample interval that the caller passes determines which limits are too short."""
    text = HEAD + "defaults: {steady_state: {for: 9s, indicators: [a]}}\nscenarios:" + SCENARIO_TEMPLATE % "x"
    assert [problem.rule for problem in load(text, round_every=Duration.parse(rounds)).problems] == rules


def test_a_window_is_measured_against_its_limit() -> None:
    """A range window of a quarter of the limit is allowed, one over it is not (trap 23)."""
    text = (
        HEAD.replace("sum(up)", '"sum(rate(x_total[%s]))"') + "defaults: {steady_state: {for: 1s, indicators: [a]}}\nscenarios:"
    )
    for window, rules in (("1250ms", []), ("1251ms", ["MC106"])):
        assert [problem.rule for problem in load(text % window + SCENARIO_TEMPLATE % "x").problems] == rules


def test_parameters_follow_the_catalogue(golden) -> None:
    """A fault's parameters are completed with its defaults and validated against its types and limits."""
    declared = (
        Parameter(name="delay", type="duration", doc="how late", minimum=0.01),
        Parameter(name="loss", type="ratio", doc="how many", default="1%"),
        Parameter(name="cores", type="integer", doc="how wide", default=1.0, maximum=4),
    )
    fault: Fault = replace(CATALOGUE["kill"], kind="slow", parameters=declared)

    def checked(text: str) -> tuple[dict[str, Any], list[str]]:
        root = parse_yaml(text.encode(), path="x").root
        assert root is not None
        findings = ProblemCollector("x", root)
        return validate_fault_parameters(fault, root.data, at=Location(findings, ())), [
            str(problem) for problem in findings.problems
        ]

    assert checked("delay: 5s") == ({"delay": "5s", "loss": "1%", "cores": 1.0}, [])
    assert checked("{}")[1][0] == golden
    wrong = {
        "delay: 5": "expected a duration",
        "delay: true": "expected a duration",
        "delay: x": "not a duration",
        "delay: 1ms": "below the minimum of 10ms",
        "{delay: 1s, loss: 2.5}": "expected a share",
        "{delay: 1s, cores: 5}": "above the maximum of 4",
        "{delay: 1s, cores: 1.5}": "expected an integer",
        "{delay: 1s, cores: '2'}": "expected an integer",
        "{delay: 1s, dealy: 1s}": "did you mean delay?",
    }
    for text, expected in wrong.items():
        problems = checked(text)[1]
        assert len(problems) == 1
        assert expected in problems[0]


def test_name_suggestions_stop_after_a_comparison_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    """All unknown names are reported, but suggestions stop once the limit on name comparisons is reached."""
    monkeypatch.setattr(problem_collector, "MAX_NAME_COMPARISONS", 100)
    indicators = "".join(f"  number-{number}: {{promql: sum(up), good: '== 1'}}\n" for number in range(20))
    steady = "[" + ", ".join(f"nummer-{number}" for number in range(12)) + "]"
    text = f"version: 1\nindicators:\n{indicators}defaults: {{steady_state: {{for: 1s, indicators: {steady}}}}}\nscenarios:"
    problems = load(text + (SCENARIO_TEMPLATE % "one").replace("converge: a", "converge: number-1")).problems
    assert [found.hint.partition(" ")[0] for found in problems if "nummer" in found.message] == ["did"] * 5 + ["known:"] * 7


@pytest.mark.parametrize(
    ("more", "told"), [("", ["MC106"]), (", tolerate: 0s", []), (", tolerate: 0s, allowed: 5%", ["MC106"])]
)
def test_long_window_is_allowed_only_with_zero_tolerance(more: str, told: list[str]) -> None:
    """If nothing is tolerated, a query may use a long window, because the duration of a violation does not matter."""
    head = HEAD.replace("sum(up)", '"max(resets(x[1m]))"') + "defaults: {steady_state: {for: 1s, indicators: [a]}}\n"
    text = head + "scenarios:" + SCENARIO_TEMPLATE % "one"
    loaded = load(text.replace("{converge: a, within: 5s}", f"{{stay: a, during: hold{more}}}"))
    assert [problem.rule for problem in loaded.problems] == told


def test_a_client_as_a_target_is_named_as_a_client() -> None:
    """The hint says why the name is no member, and how to make it a target."""
    lab = (DEMO / "etcd-lab.yaml").read_bytes() + b"\nclients: [{name: balancer, command: [haproxy]}]\n"
    text = HEAD + "defaults: {steady_state: {for: 1s, indicators: [a]}}\nscenarios:" + SCENARIO_TEMPLATE % "x"
    text = text.replace("{count: 1}", "{names: [balancer]}")
    problems = load(text, environment=load_environment(lab, path="etcd-lab.yaml").value).problems
    assert ["is a client" in problem.hint for problem in problems if problem.rule == "MC118"] == [True]
