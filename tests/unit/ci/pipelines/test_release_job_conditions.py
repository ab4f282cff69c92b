"""Tests that a release job runs exactly when the gate opens, by applying GitHub's job skipping rules to the workflows."""

import re
from pathlib import Path
from typing import Any

import pytest
import yaml

from meshkit_chaos.ci.pipelines.checks.hidden_failures import find_pipeline_problems
from meshkit_chaos.ci.pipelines.platforms.parser import read_definition
from meshkit_chaos.cli.app import run
from tests.support.ci.pipelines.github_jobs import StepOutputs, WorkflowSimulator
from tests.support.ci.pipelines.shipped_pipelines import parse_pipeline_yaml, read_own_pipelines, render_user_pipelines
from tests.support.paths import ROOT

GATE = ".github/workflows/chaos-release-gate.yml"
NOTIFY = ".github/workflows/chaos-tell.yml"
GATE_COMMAND = "ci gate"


def extract_header_example(text: str) -> str:
    """Return a release workflow with the condition from the header comment of the gate workflow."""
    (condition,) = re.findall(r"^# +(if: .*)$", text, re.MULTILINE)
    return f"jobs:\n  chaos-gate:\n    uses: ./{GATE}\n  release:\n    needs: chaos-gate\n    {condition}\n"


def extract_guide_examples() -> list[str]:
    """Return every workflow with a release job from the CI guide."""
    page = (ROOT / "docs/automate/ci.md").read_text()
    return [text for text in re.findall(r"```yaml\n(.*?)```", page, re.DOTALL) if "  release:" in text]


CALLERS = [
    extract_header_example(render_user_pipelines()[GATE]),
    extract_header_example(read_own_pipelines()[GATE]),
    *extract_guide_examples(),
]


def make_simulator(*, opens: bool, approved: bool = True, released: bool = True) -> WorkflowSimulator:
    """Return a simulator for the shipped gate workflow, whose jobs have the given outcomes."""
    decides = parse_pipeline_yaml(render_user_pipelines()[GATE])["jobs"]["release-gate"]["steps"]
    (step,) = [step for step in decides if GATE_COMMAND in step.get("run", "")]

    def works(job: str) -> StepOutputs | None:
        fine = {"release-gate": opens, "override": approved, "release": released}.get(job, True)
        return {step["id"]: {"open": "true"}} if fine else None

    return WorkflowSimulator(files={GATE: render_user_pipelines()[GATE], NOTIFY: render_user_pipelines()[NOTIFY]}, works=works)


def with_override_request(caller: str) -> str:
    """Return the same workflow with an override requested."""
    document: dict[str, Any] = parse_pipeline_yaml(caller)
    document["jobs"]["chaos-gate"]["with"] = {"override-scenario": "leader-killed"}
    return yaml.safe_dump(document)


@pytest.mark.parametrize("caller", CALLERS, ids=range(len(CALLERS)))
def test_release_runs_only_when_gate_opens(caller: str) -> None:
    """The release follows the gate without an override and with an approved one. An unapproved override always skips it."""
    assert make_simulator(opens=True).run(caller)["release"].result == "success"
    assert make_simulator(opens=False).run(caller)["release"].result == "skipped"
    with_override = with_override_request(caller)
    jobs = make_simulator(opens=True).run(with_override)
    assert jobs["chaos-gate"].inside["override"].result == "success"
    assert jobs["release"].result == "success"
    assert make_simulator(opens=False).run(with_override)["release"].result == "skipped"
    for opens in (True, False):
        assert make_simulator(opens=opens, approved=False).run(with_override)["release"].result == "skipped"


@pytest.mark.parametrize("caller", CALLERS, ids=range(len(CALLERS)))
def test_rerun_follows_current_gate_decision(caller: str) -> None:
    """A rerun checks a blocked gate again, but keeps an open gate's result if only the release job failed."""
    for text in (caller, with_override_request(caller)):
        blocked = make_simulator(opens=False).run(text)
        assert make_simulator(opens=False).run(text, before=blocked)["release"].result == "skipped"
        assert make_simulator(opens=True).run(text, before=blocked)["release"].result == "success"
        broken = make_simulator(opens=True, released=False).run(text)
        assert broken["release"].result == "failure"
        assert make_simulator(opens=False).run(text, before=broken)["release"].result == "success"


RELEASE_JOB = "  release:\n    needs: {needs}\n{condition}    runs-on: ubuntu-24.04\n    steps: [{{run: ./release.sh}}]\n"
CALLER_WORKFLOW = f"on: push\njobs:\n  chaos-gate:\n    uses: ./{GATE}\n  build:\n    steps: [{{run: make}}]\n"
CONDITIONS = [
    "",
    "success()",
    "needs.chaos-gate.result == 'success'",
    "inputs.sure != 'no'",
    "always() && needs.chaos-gate.result == 'success' && needs.chaos-gate.outputs.open == 'true'",
    "${{ !cancelled() && needs.chaos-gate.result == 'success' && needs.chaos-gate.outputs.open == 'true' }}",
]


@pytest.mark.parametrize("condition", CONDITIONS)
@pytest.mark.parametrize("needs", ["chaos-gate", "[build, chaos-gate]"])
def test_check_finds_skipped_releases_and_hint_fixes_them(condition: str, needs: str) -> None:
    """The check reports exactly the releases that GitHub would skip, and the suggested condition makes them follow the gate."""
    line = f"    if: {condition}\n" if condition else ""
    text = CALLER_WORKFLOW + RELEASE_JOB.format(needs=needs, condition=line)
    goes = make_simulator(opens=True).run(text)["release"].result == "success"
    found = [
        one for one in find_pipeline_problems(read_definition(text.encode(), path="x.yml")) if "release-skipped" in one.rule
    ]
    assert (not found) is goes
    for problem in found:
        assert problem.hint is not None
        fixed = CALLER_WORKFLOW + RELEASE_JOB.format(needs=needs, condition=f"    {problem.hint}\n")
        assert make_simulator(opens=True).run(fixed)["release"].result == "success"
        assert make_simulator(opens=False).run(fixed)["release"].result == "skipped"
        assert find_pipeline_problems(read_definition(fixed.encode(), path="x.yml")) == ()


def test_gate_workflow_is_recognised_under_any_file_name(own_state: Path, capsys: pytest.CaptureFixture[str], golden) -> None:
    """A gate is recognised by its content, even through an intermediate workflow, where the release would also be skipped."""
    folder = own_state / ".github/workflows"
    folder.mkdir(parents=True)
    (folder / "may-it-go.yml").write_text(render_user_pipelines()[GATE])
    between = "on: {workflow_call: {}}\njobs:\n  ask: {uses: ./.github/workflows/may-it-go.yml}\n"
    (folder / "between.yml").write_text(between)
    for name in ("may-it-go", "between"):
        text = (CALLER_WORKFLOW + RELEASE_JOB.format(needs="chaos-gate", condition="")).replace("chaos-release-gate", name)
        (folder / "release.yml").write_text(text)
        assert run(["pipelines", "check"]) == 1
        printed = capsys.readouterr().out
        assert printed == golden
        assert 'value: "${{ jobs.ask.outputs.open }}"' in printed, "what stands between must hand it on"
    (folder / "may-it-go.yml").write_text("on: {workflow_call: {}}\njobs: {a: {steps: [{run: meshkit-chaos lint}]}}\n")
    assert run(["pipelines", "check"]) == 0


def test_jobs_after_release_are_checked_too() -> None:
    """The rule considers all upstream jobs, not only direct dependencies."""
    condition = f"    if: {CONDITIONS[-1]}\n"
    text = CALLER_WORKFLOW + RELEASE_JOB.format(needs="chaos-gate", condition=condition)
    text += "  announce:\n    needs: release\n    steps: [{run: ls}]\n"
    assert make_simulator(opens=True).run(text)["announce"].result == "skipped"
    (problem,) = find_pipeline_problems(read_definition(text.encode(), path="x.yml"))
    assert (problem.line, problem.hint) == (12, "if: ${{ !cancelled() && needs.release.result == 'success' }}")


def test_rule_applies_to_gate_in_same_file() -> None:
    """The gate can open although a shard failed, so the release job after it needs an explicit condition."""
    text = (
        "on: push\njobs:\n  chaos:\n    steps: [{run: make}]\n  gate:\n    needs: chaos\n    if: always()\n"
        "    steps: [{run: meshkit-chaos ci gate}]\n  release:\n    needs: gate\n    steps: [{run: ls}]\n"
    )
    (problem,) = find_pipeline_problems(read_definition(text.encode(), path="x.yml"))
    assert problem.hint == "if: ${{ !cancelled() && needs.gate.result == 'success' }}"


def test_gate_without_open_output_is_reported() -> None:
    """A gate workflow without the `open` output, as the first version generated it, is reported."""
    text = re.sub(r"      open: \{value:.*\n", "", render_user_pipelines()[GATE])
    (problem,) = find_pipeline_problems(read_definition(text.encode(), path=GATE))
    assert "MP110" in problem.rule
    assert "jobs.release-gate.outputs.open" in str(problem.hint)
