"""Tests of when the failure of another commit with the same binaries blocks a build."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
from gate_builders import NOW, SUBJECT, make_history, make_policy, make_result
from gate_repository import git
from life_model import SCENARIO, SCENARIOS
from life_oracle import Scenario
from meshkit_chaos.gate.environment_file_diff import changed_settings, describe_missing_tooling
from meshkit_chaos.gate.evidence_collection import gather_evidence
from meshkit_chaos.gate.identical_build_failures import add_identical_build_failures
from meshkit_chaos.gate.policy_evaluation import decide
from meshkit_chaos.gate.relaxed_scenarios import ScenarioSources
from msgspec import structs
from real_repository import commit_and_push, imported_run, start_repository, write_scenarios

from meshkit_chaos.gate.evaluation_entry_point import evaluate_gate
from meshkit_chaos.gate.fault_coverage import can_repeat_faults
from meshkit_chaos.gate.override_data_model import Overrides
from meshkit_chaos.gate.policy_and_override_reading import read_policy
from meshkit_chaos.gate.release_check_workflow import Gate
from meshkit_chaos.gate.scenario_definition_types import DefinedScenario, ScenarioFiles
from meshkit_chaos.history.data_model import RecordedScenarios, ResultQuery, RunContext
from meshkit_chaos.history.project_store_opener import open_history
from meshkit_chaos.run_journal.executable_info import BinaryFacts
from meshkit_chaos.scenario.yaml_file_loaders import load_environment, load_scenarios

ENVIRONMENT = "version: 1\nname: lab\nkind: process\nmembers: {count: 1, name: node}\ncommand: ['%s']\n"
STORE = "dependencies: [{name: store, command: [/opt/store, '--ttl=%d']}]\n"
FAILED_SCENARIO = SCENARIOS + SCENARIO.format(one=Scenario(0, "leader-killed", 5))


def is_open(
    *,
    required=FAILED_SCENARIO,
    program="/opt/meshd",
    changed=(),
    dependencies=("", ""),
    held_to_git=True,
    in_git=("", ""),
    recorded=("", ""),
    later=(),
):
    """Return whether the gate opens for a build that passed, after another commit took 8 s against a limit of 5 s."""
    old, new = (load_scenarios(text.encode(), path="s.yaml").value.scenarios[0] for text in (FAILED_SCENARIO, required))
    records = {
        invocation: RecordedScenarios(
            file="s.yaml",
            scenarios={form.id: form},
            environments={form.id: load_environment((ENVIRONMENT % program + more).encode(), path="lab.yaml").value},
            named_files=digest,
        )
        for invocation, form, more, digest in zip(("old", "new"), (old, new), dependencies, recorded, strict=True)
    }
    reader = make_history(
        make_result("fail", commit="002471e", hours=30, invocation="old"),
        make_result("pass", hours=1, invocation="new"),
        *later,
    )
    files = ScenarioFiles(where="main", defined=(DefinedScenario(scenario=new, file="s.yaml", commit="1" * 40),))
    evidence = structs.replace(gather_evidence(reader, make_policy(), SUBJECT, now=NOW, files=files), held_to_git=held_to_git)
    sources = ScenarioSources(
        records.get, changed_files=lambda _one, _other: changed, named_files=lambda _, commit: in_git[commit != "002471e"]
    )
    return decide(
        make_policy(), add_identical_build_failures(evidence, reader, make_policy(), SUBJECT, sources), subject=SUBJECT, now=NOW
    ).open


@pytest.mark.parametrize(
    ("old", "new", "opens"),
    [
        ("within: 5s", "within: 9s", True),
        ("within: 5s", "within: 7s", False),
        ("within: 5s", "within: 3s", False),
        ("hold: 5s", "hold: 2s", True),
        ("hold: 5s", "hold: 9s", False),
        ("fault: kill", "fault: pause", True),
        ("id: dies", "id: renamed", False),
        ("role: leader", "role: leader, count: 1", False),
        ("role: leader", "role: leader, share: 100%", False),
        ("role: leader", "role: renamed", False),
        ("role: leader", "not_role: leader", True),
        ("{converge:", "{id: renamed, converge:", False),
    ],
)
def test_failure_of_a_since_relaxed_scenario_spares_other_commits(old, new, opens):
    """A failure stops blocking other commits once main has relaxed the scenario, but only if a protected branch shows the
    review.
    """
    assert is_open(required=FAILED_SCENARIO.replace(old, new)) == opens
    assert not is_open(required=FAILED_SCENARIO.replace(old, new), held_to_git=False)


@pytest.mark.parametrize(
    ("in_git", "recorded", "opens"),
    [
        (("a", "b"), ("", ""), True),
        (("a", "a"), ("", "a"), False),
        (("", "b"), ("a", "b"), True),
        (("", "a"), ("a", "a"), False),
        (("", "b"), ("", "b"), False),
    ],
)
def test_a_changed_configuration_file_makes_a_new_build(in_git, recorded, opens):
    """The digests of the named files come from git, or from the records if git lacks a commit. In doubt, the failure counts."""
    assert is_open(changed=None, in_git=in_git, recorded=recorded) == opens


@pytest.mark.parametrize(("ttl", "opens"), [(10, False), (2, True)])
def test_a_changed_dependency_makes_a_new_build(ttl, opens):
    """A changed dependency makes a new build, because a shorter lease in the store may be the fix."""
    assert is_open(dependencies=(STORE % 10, STORE % ttl)) == opens


SETTINGS = """ports: [peer, web]
vars: {ttl: '5'}
joined: {all: {item: '${member.port.peer}'}}
env: {OPTIONS: '${member.port.peer} ${member.port.web} ${var.ttl} ${joined.all}'}
clients: [{name: setup, once: true, command: [/opt/configure, unsafe]}]
"""


@pytest.mark.parametrize(
    ("old", "new", "opens"),
    [
        ("peer", "raft", False),
        ("ttl", "lease", False),
        ("all", "cluster", False),
        ("setup", "bootstrap", False),
        ("vars: {", "vars: {unused: x, ", False),
        ("'5'", "'3'", True),
        ("port.web", "port.peer", True),
        ("unsafe", "safe", True),
    ],
)
def test_a_rename_in_the_environment_file_is_no_fix(old, new, opens):
    """Only a change to what the programs receive makes a new build."""
    assert is_open(changed=("lab.yaml",), dependencies=(SETTINGS, SETTINGS.replace(old, new))) == opens


def test_a_setup_command_belongs_to_the_build():
    """Main's version may hold the fix, so the gate neither requires it nor accepts it for an older build."""
    texts = (ENVIRONMENT % "/opt/meshd" + more for more in (SETTINGS, SETTINGS.replace("unsafe", "safe")))
    build, main = (load_environment(text.encode(), path="lab.yaml").value for text in texts)
    assert (describe_missing_tooling(main, build, ""), changed_settings(build, main)) == ((), ("clients",))


@pytest.mark.parametrize(
    ("changed", "opens"),
    [((), False), (("ci/chaos-overrides.yaml",), False), (("chaos-overrides.yaml", "server.py"), True), (None, True)],
)
def test_interpreted_code_is_the_same_if_only_the_overrides_changed(changed, opens):
    """An empty commit or a merged override fixes nothing. ``None``: git does not know the commits."""
    assert is_open(program="python3", changed=changed) == opens


@pytest.mark.parametrize("declared", [False, True])
@pytest.mark.parametrize(
    ("pruned", "later_failures", "tree", "opens"),
    [(False, 0, "same", False), (True, 0, "same", False), (False, 30, "same", False), (True, 0, "other", True)],
)
def test_the_same_code_is_recognized_without_its_commit_or_record(declared, pruned, later_failures, tree, opens):
    """The clone lacks the failing commit, and the failure may be pruned or followed by those of many pull requests."""

    def result(verdict, code, **details):
        made = make_result(verdict, **details)
        facts = BinaryFacts(path="meshd", digest=code, size=1, format="elf", binary_class="native", name="meshd")
        executables = (facts,) if declared else ()
        runs = tuple(structs.replace(run, executables=executables) for run in made.runs)
        return structs.replace(made, runs=runs, context=RunContext(tree=code, settings="equal"))

    failed = result("fail", tree, commit="002471e", hours=40, invocation="old")
    others = [result("fail", f"pr{n}", commit=f"pr{n}", hours=2 + n, invocation=f"pr{n}") for n in range(later_failures)]
    reader = make_history(result("pass", "same", hours=1, invocation="new"), *others, *([] if pruned else [failed]))
    reader.pruned_failures = lambda: (failed,) if pruned else ()
    decision = evaluate_gate(reader, make_policy(), SUBJECT, NOW, Overrides(), sources=ScenarioSources(lambda _: None))
    assert decision.open == opens


@pytest.mark.parametrize("selector", ["tags: [release]", "modules: [leases]", "severity: high"])
@pytest.mark.parametrize(
    ("checked", "failed_on", "opens"),
    [("", "main", False), ("", "", False), ("002471e", "main", False), ("c0ffee", "main", True), ("", "feature", True)],
)
def test_relabelling_a_scenario_keeps_the_failure_of_a_digest(selector, checked, failed_on, opens):
    """The failure is dropped only if it is known to be another commit's."""
    policy = make_policy(f"version: 1\nmatch: digest\nrequirements: [{{id: all, {selector}}}]\n")
    labels = {"tags": ("release",), "modules": ("leases",), "severity": "high"}
    reader = make_history(
        make_result("fail", hours=9, subject={"commit": "002471e"} | ({"branch": failed_on} if failed_on else {}), **labels),
        make_result("pass", hours=2, scenario="other", **labels),
    )
    scenario = load_scenarios(FAILED_SCENARIO.encode(), path="s.yaml").value.scenarios[0]
    defined = (structs.replace(scenario, severity="low"), structs.replace(scenario, id="other", **labels))
    files = ScenarioFiles(
        where="main", defined=tuple(DefinedScenario(scenario=one, file="s.yaml", commit="1" * 40) for one in defined)
    )
    subject = structs.replace(SUBJECT, pairs={"commit": checked} if checked else {})
    evidence = gather_evidence(reader, policy, subject, now=NOW, files=files)
    assert decide(policy, evidence, subject=subject, now=NOW).open == opens


@pytest.mark.parametrize("others", [{"store": "b" * 64}, {"store": "b" * 64, "load": "c" * 64}, {"a": "b" * 64, "b": "b" * 64}])
def test_the_advice_names_the_other_programs_that_ran_beside_a_binary(others):
    """The suggested ``--digest`` options open the gate. They are not offered for a binary that never ran."""
    passed = make_result("pass", hours=1)
    runs = tuple(structs.replace(run, binaries={"node": "a" * 64, **others}) for run in passed.runs)
    reader, policy = make_history(structs.replace(passed, runs=runs)), structs.replace(make_policy(), match="digest")

    def follow_advice(*digests):
        build = structs.replace(SUBJECT, digests=digests, members={})
        remedy = evaluate_gate(reader, policy, build, NOW, Overrides()).items[0].remedy
        members = dict(re.findall(r"--digest (\w+)=(\w{64})", remedy))
        return members, evaluate_gate(reader, policy, structs.replace(build, members=members), NOW, Overrides()).open

    assert follow_advice("a" * 64) == (others, True)
    assert follow_advice("f" * 64) == ({}, False)
    assert follow_advice("f" * 64, "b" * 64) == ({}, False)


@pytest.mark.parametrize(
    ("labels", "branch"),
    [({"commit": "c0ffee"}, ""), ({}, ""), ({"commit": "002471e"}, "release/1"), ({"branch": "release/1"}, "release/1")],
)
def test_another_commit_with_the_same_binary_does_not_choose_the_branch(labels, branch):
    """The release branch ran last. A decision names no branch for the default one."""
    reader = make_history(
        make_result("pass", hours=3, subject={"commit": "c0ffee", "branch": "main"}),
        make_result("pass", hours=1, subject={"commit": "002471e", "branch": "release/1"}),
    )
    policy = structs.replace(make_policy(), match="digest", own_branch="main")
    assert evaluate_gate(reader, policy, structs.replace(SUBJECT, pairs=labels), NOW, Overrides()).branch == branch


@pytest.mark.parametrize("digests", ["ab", "ba", "abc"])
def test_a_suggested_override_names_every_binary(digests):
    """A later build that shares only some of them, such as a dependency, is not covered."""
    failed = make_result("fail")
    runs = tuple(structs.replace(run, binaries={one: one * 64 for one in digests}) for run in failed.runs)
    reader, policy = make_history(structs.replace(failed, runs=runs)), structs.replace(make_policy(), match="digest")
    build = structs.replace(SUBJECT, pairs={}, members={}, digests=tuple(one * 64 for one in digests))
    labels = dict(
        re.findall(r"--subject (digest)=(\S+)", evaluate_gate(reader, policy, build, NOW, Overrides()).items[0].remedy)
    )
    later = structs.replace(build, digests=(*build.digests[:-1], "f" * 64))
    assert (build.matches_labels(labels), later.matches_labels(labels)) == (True, False)


@pytest.mark.parametrize("branch", ["hotfix", "release/1"])
def test_a_digest_must_pass_the_scenarios_that_its_branch_added(tmp_path, monkeypatch, branch):
    """The gate gets no commit, and the added scenario has never run."""
    start_repository(tmp_path, monkeypatch)
    git("checkout", "-q", "-b", branch)
    write_scenarios("added", file="more.yaml")
    imported_run(commit=commit_and_push(), branch=branch)
    policy = structs.replace(read_policy(Path("chaos-gate.yaml"), "origin/main"), match="digest")
    with open_history() as history:
        (result,) = history.results(ResultQuery())
        runs = tuple(structs.replace(run, binaries={"node-1": "aaa"}) for run in result.runs)  # the simulator has none
        reader, build = make_history(structs.replace(result, runs=runs)), structs.replace(SUBJECT, pairs={})
        decision = Gate(policy_ref="origin/main").decide(history, reader, policy, build, result.at, Overrides())
    assert [item.scenario for item in decision.items if item.blocks] == ["added"], decision.sentence


@pytest.mark.parametrize(
    ("deployed", "opens"),
    [({"node-1": "aaa", "load": "b"}, False), ({"x": "aaa", "y": "b", "z": "c"}, False), ({"node-1": "c", "load": "b"}, True)],
)
def test_a_failure_beside_other_programs_belongs_to_the_digest(deployed, opens):
    """The binary also has a pass in an environment without those programs."""
    failed = make_result("fail", hours=3)
    failed = structs.replace(failed, runs=tuple(structs.replace(run, binaries=deployed) for run in failed.runs))
    reader, policy = make_history(failed, make_result("pass")), structs.replace(make_policy(), match="digest")
    assert evaluate_gate(reader, policy, structs.replace(SUBJECT, pairs={}), NOW, Overrides()).open == opens


@pytest.mark.parametrize(
    ("old", "new", "repeats"),
    [
        (["count: 1"], ["names: [a]"], True),
        (["names: [a]"], ["names: [b, a]"], True),
        (["count: 2"], ["share: 40%"], True),
        (["names: [a]"], ["names: [b]", "names: [a]"], True),
        (["names: [a]"], ["names: [b]"], False),
        (["count: 2"], ["names: [a]"], False),
        (["names: [a]", "names: [a]"], ["names: [a]"], False),
    ],
)
def test_a_respelled_target_or_an_added_fault_clears_no_failure(old, new, repeats):
    """Each list has the targets of a scenario's faults."""

    def scenario(targets):
        texts = (FAILED_SCENARIO.replace("role: leader", target) for target in targets)
        loaded = [load_scenarios(text.encode(), path="s.yaml").value.scenarios[0] for text in texts]
        return structs.replace(loaded[0], steps=tuple(one.steps[0] for one in loaded))

    text = (ENVIRONMENT % "meshd").replace("{count: 1, name: node}", "[a, b, c, d, e]")
    assert can_repeat_faults(scenario(new), scenario(old), load_environment(text.encode(), path="lab.yaml").value) == repeats


@pytest.mark.parametrize(
    "changes",
    [
        {"context": RunContext(options=("--var", "log=debug"))},
        {"context": RunContext(options=("--env", "dev.yaml"))},
        {"context": RunContext(settings="edited")},
        {"subject": {"commit": "c0ffee", "branch": "main", "cluster": "eu"}},
    ],
)
def test_a_later_pass_with_other_settings_hides_no_failure(changes):
    """The build's earlier pass shows that it has the binaries and settings that failed."""
    assert not is_open(later=[make_result("pass", hours=0.5, **changes)])


@pytest.mark.parametrize(("options", "opens"), [(("--env", "arm.yaml"), False), ((), True)])
def test_only_a_rebuild_in_the_same_environment_replaces_a_declared_binary(options, opens):
    """The build first deployed the binary that had failed, and then another one."""

    def result(verdict, digest, **details):
        made = make_result(verdict, **details)
        facts = BinaryFacts(path="meshd", digest=digest, size=1, format="elf", binary_class="native", name="meshd")
        return structs.replace(made, runs=tuple(structs.replace(run, executables=(facts,)) for run in made.runs))

    newest = result("pass", "b", hours=1, context=RunContext(options=options))
    reader = make_history(result("fail", "a", commit="002471e", hours=9), result("pass", "a"), newest)
    assert (
        evaluate_gate(reader, make_policy(), SUBJECT, NOW, Overrides(), sources=ScenarioSources(lambda _: None)).open == opens
    )
