"""Tests that lint reports, with a line and a hint, whatever a plan or run would reject from the YAML files alone."""

import inspect
import re

import pytest

from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.environments import feasibility as of_runs
from meshkit_chaos.environments.feasibility import find_static_rejections
from meshkit_chaos.plan import capabilities_of, make_plan
from meshkit_chaos.plan import feasibility as of_plans
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.loading import load_environment, load_scenarios

PROCESSES = """
kind: process
members: {count: 3, name: "n-${index}"}
command: [node]
ports: [client]
"""
METRICS = 'metrics: {url: "http://${member.host}:${member.port.client}/metrics"}\n'
SIMULATED = PROCESSES.replace("kind: process", "kind: simulated").replace("command: [node]\n", "") + METRICS
ATTACHED = """
kind: attached
members: [{name: n-1, host: a}, {name: n-2, host: b}, {name: n-3, host: c}]
levers:
  kill: {do: [kill-it, "${member.host}"], undo_with: start}
  start: {do: [start-it, "${member.host}"]}
observe: {up: {command: [is-up, "${member.host}"]}}
metrics: {url: "http://${member.host}/metrics"}
"""
CUSTOM_ACTIONS = """named_levers:
  drained: {do: [drain], undo: [undrain], check: {command: [is-drained]}}
  moved: {do: [move], check: {command: [is-moved]}}
"""
SCRAPED = "{promql: sum(is_leader), good: '== 1'}"
PROBED = '{probe: {tcp: {address: "${member.host}:${member.port.client}", expect: ok}}}'
BLOCK = "{fault: port-blocked, target: {count: 1}, with: {port: PORT}, hold: 5s}"
CUT = "{fault: partition, target: {count: 1}, with: {peers: PEER}, hold: 5s}"
KILL = "{fault: kill, target: {count: 1}, hold: 5s}"

REJECTED = {
    "no such fault": (SIMULATED, SCRAPED, "{fault: kil, target: {count: 1}, hold: 5s}"),
    "no network": (PROCESSES, PROBED, "{fault: latency, target: {count: 1}, with: {delay: 1s}, hold: 5s}"),
    "no list of members": (PROCESSES, PROBED, "{fault: membership-surge, target: {count: 1}, hold: 5s}"),
    "no command for it": (ATTACHED, SCRAPED, "{fault: pause, target: {count: 1}, hold: 5s}"),
    "nothing tells that it bit": (ATTACHED, SCRAPED, "{fault: restart, target: {count: 1}}"),
    "no such role": (SIMULATED, SCRAPED, "{fault: kill, target: {role: king}, hold: 5s}"),
    "no such member": (SIMULATED, SCRAPED, "{fault: kill, target: {names: [n-4]}, hold: 5s}"),
    "too many at once": (SIMULATED, SCRAPED, "{fault: kill, target: {count: 2}, hold: 5s}"),
    "too many in the end": (SIMULATED, SCRAPED, "{fault: kill, target: {count: 1}}, " + KILL),
    "no member is left on the other side": (
        SIMULATED,
        SCRAPED,
        "{fault: partition, target: {count: 1}, with: {bridges: 2}, hold: 5s}",
    ),
    "another certificate already": (
        SIMULATED,
        SCRAPED,
        "{fault: certificate-expired, id: a, target: {names: [n-1]}}, {fault: wrong-name, target: {names: [n-1]}, hold: 5s}",
    ),
    "a disk that small": (
        PROCESSES + "disk: 64mb\n",
        PROBED,
        "{fault: disk-full, target: {count: 1}, with: {left: 64mb}, hold: 5s}",
    ),
    "it is not held": (SIMULATED, SCRAPED, "{fault: kill, id: a, target: {count: 1}, hold: 5s}, {revert: a}"),
    "too many steps": (SIMULATED, SCRAPED, KILL + ", {repeat: 1000, steps: [{wait: 1ms}, {wait: 1ms}]}"),
    "nothing to read from": (PROCESSES, SCRAPED, KILL),
    "nothing to read whether members are up from": (PROCESSES, "{promql: sum(up), good: '== 3'}", KILL),
    "nothing scrapes it": (
        SIMULATED.replace(METRICS, "metrics: {prometheus: {url: 'http://127.0.0.1:1', every: 1s}}\n"),
        SCRAPED,
        KILL,
    ),
    "no clocks of their own": (PROCESSES, PROBED, "{fault: clock-jump, target: {count: 1}, with: {by: 1h}, hold: 5s}"),
    "no such dependency": (PROCESSES, PROBED, "{fault: kill, target: {dependency: store}, hold: 5s}"),
    "no such port": (PROCESSES + "network: isolated\n", PROBED, BLOCK.replace("PORT", "peer")),
    "no such peer": (PROCESSES + "network: isolated\n", PROBED, CUT.replace("PEER", "n-7")),
    "no such lever": (PROCESSES + CUSTOM_ACTIONS, PROBED, "{fault: lever, target: {count: 1}, with: {name: drain}, hold: 5s}"),
    "a lever without an undo": (
        PROCESSES + CUSTOM_ACTIONS,
        PROBED,
        "{fault: lever, target: {count: 1}, with: {name: moved}, hold: 5s}",
    ),
    "an act with one": (PROCESSES + CUSTOM_ACTIONS, PROBED, "{fault: act, target: {count: 1}, with: {name: drained}}"),
    "a command in a simulation": (SIMULATED, "{probe: {command: [check]}}", KILL),
}


def build_environment_and_scenario(environment: str, indicator: str, steps: str) -> tuple[EnvironmentDescription, bytes]:
    described = load_environment(f"version: 1\nname: mesh{environment}".encode(), path="mesh.yaml")
    assert described.value is not None, described.problems
    text = f"""version: 1
indicators: {{good: {indicator}}}
scenarios:
  - id: one
    title: One
    steady_state: {{for: 2s, indicators: [good]}}
    steps: [{steps}]
    objectives: [{{converge: good, within: 5s}}]
"""
    return described.value, text.encode()


@pytest.mark.parametrize("name", REJECTED)
def test_lint_reports_what_a_run_would_reject(name: str) -> None:
    """Each reason to reject a run is a lint error with a line and a hint."""
    environment, text = build_environment_and_scenario(*REJECTED[name])
    loaded = load_scenarios(text, path="x.yaml", environment=environment, find_rejections=find_static_rejections)
    assert loaded.value is None
    assert all(problem.line and problem.hint for problem in loaded.errors), loaded.errors


@pytest.mark.parametrize(("environment", "indicator"), [(PROCESSES, PROBED), (SIMULATED, SCRAPED), (ATTACHED, SCRAPED)])
def test_scenario_that_passes_lint_can_be_planned(environment: str, indicator: str) -> None:
    """If lint reports no problem, planning succeeds."""
    described, text = build_environment_and_scenario(environment, indicator, KILL)
    loaded = load_scenarios(text, path="x.yaml", environment=described, find_rejections=find_static_rejections)
    assert loaded.problems == ()
    assert loaded.value is not None
    make_plan(loaded.value.scenarios[0], described, capabilities_of(described), seed=1)


@pytest.mark.parametrize(
    ("fault", "where"),
    [("latency, with: {delay: 1s}", "`network: isolated`"), ("membership-surge", "`membership`")],
)
def test_fault_unsupported_when_attached_gets_a_useful_hint(fault: str, where: str, golden) -> None:
    """The hint names the setting that provides the fault, and does not suggest an action that the grammar rejects."""
    environment, text = build_environment_and_scenario(ATTACHED, SCRAPED, f"{{fault: {fault}, target: {{count: 1}}, hold: 5s}}")
    (problem,) = load_scenarios(text, path="x.yaml", environment=environment, find_rejections=find_static_rejections).errors
    assert "`levers`" not in problem.hint
    assert problem.hint == golden
    assert where in problem.hint


def test_every_rejection_reason_has_a_case() -> None:
    """Each new reason to reject a run must come with a case that triggers it."""
    reasons = sum(len(re.findall(r"\bRefusal\(", inspect.getsource(module))) for module in (of_plans, of_runs))
    assert reasons <= len(REJECTED)


def test_unrunnable_scenario_does_not_block_the_file() -> None:
    """The file loads and a run rejects only that scenario. Only lint treats it as an error in the file."""
    environment, text = build_environment_and_scenario(*REJECTED["no network"])
    loaded = load_scenarios(text, path="x.yaml", environment=environment)
    assert loaded.value is not None
    with pytest.raises(CannotRun, match="network: isolated"):
        make_plan(loaded.value.scenarios[0], environment, capabilities_of(environment), seed=1)


N1, N2 = "names: [n-1]", "names: [n-1, n-2]"


@pytest.mark.parametrize(
    ("steps", "radius", "said"),
    [
        (f"{{fault: kill, target: {{{N1}}}}}, {{fault: pause, target: {{{N1}}}, hold: 5s}}", 1, "n-1 is already down"),
        (f"{{fault: pause, target: {{{N1}}}}}, {{fault: kill, target: {{{N1}}}, hold: 5s}}", 2, "n-1 is already frozen"),
        (f"{{repeat: 2, steps: [{{fault: kill, target: {{{N1}}}}}]}}", 2, "n-1 is already down"),
        (f"{{fault: kill, target: {{{N2}}}}}, {{fault: stop, target: {{{N1}}}, hold: 5s}}", 2, "n-1 is already down"),
        (f"{{fault: kill, target: {{{N1}}}}}, {{fault: pause, target: {{{N2}}}, hold: 5s}}", 2, ""),
        (f"{{fault: kill, id: a, target: {{{N1}}}}}, {{revert: a}}, {{fault: pause, target: {{{N1}}}, hold: 5s}}", 1, ""),
        (f"{{fault: kill, target: {{{N1}}}}}, {{fault: latency, target: {{{N1}}}, with: {{delay: 1s}}, hold: 5s}}", 1, ""),
        (f"{{fault: kill, target: {{{N1}}}}}, {{fault: kill, target: {{count: 1}}, hold: 5s}}", 1, "2 members exceed"),
        (f"{{fault: kill, target: {{count: 1}}}}, {{fault: kill, target: {{{N1}}}, hold: 5s}}", 1, "2 members exceed"),
        (f"{{fault: kill, target: {{{N1}}}}}, {{fault: stop, target: {{{N2}, count: 2}}, hold: 5s}}", 2, "n-1 is already down"),
        ("{fault: kill, target: {share: 100%}}, {fault: pause, target: {count: 1}, hold: 5s}", 3, "n-3 are already down"),
    ],
)
def test_blast_radius_counts_members_not_faults(steps: str, radius: int, said: str) -> None:
    """Targeting a member that is already down is reported as such, and that member is not counted twice."""
    environment, text = build_environment_and_scenario(SIMULATED, SCRAPED, steps)
    text = text.replace(b"    objectives", b"    blast_radius: {members: %d}\n    objectives" % radius)
    loaded = load_scenarios(text, path="x.yaml", environment=environment, find_rejections=find_static_rejections)
    assert len(loaded.errors) == bool(said), loaded.errors
    assert all(said in problem.message for problem in loaded.errors)
    assert said.startswith("2 members") or loaded.problems == loaded.errors
