"""Tests that `pipelines check` finds and locates edits that hide failures, and finds none in the shipped files."""

from collections.abc import Callable
from pathlib import Path

import pytest

from meshkit_chaos.base.errors import DocumentError
from meshkit_chaos.ci.pipelines.checks.hidden_failures import find_pipeline_problems, uses_meshkit_chaos
from meshkit_chaos.ci.pipelines.checks.rules import RULES
from meshkit_chaos.ci.pipelines.platforms.parser import read_definition
from tests.support.ci.pipelines.shipped_pipelines import read_own_pipelines, render_user_pipelines
from tests.support.paths import ROOT, SUPPORT

SCRIPTED = SUPPORT / "ci/pipelines/scripted"
"""Pipelines that call each command themselves, instead of the ``ci`` commands."""
NIGHTLY = ".github/workflows/chaos-nightly.yml"
RELEASE = ".github/workflows/chaos-release-gate.yml"
ON_DEMAND = ".github/workflows/chaos-on-demand.yml"
NOTIFY = ".github/workflows/chaos-tell.yml"
AZURE_NOTIFY = "azure-pipelines/chaos-tell.yml"
AZURE_NIGHTLY = "azure-pipelines/chaos-nightly.yml"
AZURE_RELEASE = "azure-pipelines/chaos-release-gate.yml"
AZURE_STEPS = "azure-pipelines/chaos-run-steps.yml"


def check_pipeline_text(text: str, path: str = "pipeline.yml") -> list[tuple[int, int, str]]:
    """Return the line, column and rule name of each error in a pipeline file."""
    problems = find_pipeline_problems(read_definition(text.encode(), path=path))
    return [
        (problem.line, problem.column, problem.rule.partition(" ")[2]) for problem in problems if problem.severity == "error"
    ]


@pytest.mark.parametrize("place", render_user_pipelines())
def test_generated_pipelines_pass_the_check(place: str) -> None:
    """Every pipeline file that is generated for users passes the check. A setup script is no pipeline."""
    assert place.endswith(".sh") or check_pipeline_text(render_user_pipelines()[place], place) == []


@pytest.mark.parametrize("place", read_own_pipelines())
def test_own_pipelines_pass_the_check(place: str) -> None:
    """Every pipeline file of this repository passes the check."""
    assert check_pipeline_text(read_own_pipelines()[place], place) == []


def make_edit(old: str, new: str, *, last: bool = False) -> Callable[[str], str]:
    """Return a function that replaces ``old``, which must be present, as a user might."""

    def edit(text: str) -> str:
        assert old in text
        before, _, after = text.rpartition(old) if last else text.partition(old)
        return before + new + after

    return edit


UNSAFE_EDITS: dict[str, tuple[str, Callable[[str], str], str]] = {
    "continue-on-error": (
        NIGHTLY,
        make_edit("    timeout-minutes: 60\n", "    continue-on-error: true\n"),
        "failure-tolerated",
    ),
    "a step may fail": (
        NIGHTLY,
        make_edit("      - name: Run the scenarios\n", "      - name: Run the scenarios\n        continue-on-error: true\n"),
        "failure-tolerated",
    ),
    "no files, no matter": (NIGHTLY, make_edit("          if-no-files-found: error\n", ""), "missing-results-tolerated"),
    "only a warning": (
        NIGHTLY,
        make_edit("if-no-files-found: error", "if-no-files-found: warn"),
        "missing-results-tolerated",
    ),
    "the gate waits for green": (
        NIGHTLY,
        make_edit("    needs: [chaos, history]\n    if: always()\n", "    needs: [chaos, history]\n"),
        "gate-skipped",
    ),
    "the gate has a condition": (
        NIGHTLY,
        make_edit(
            "    needs: [chaos, history]\n    if: always()\n",
            "    needs: [chaos, history]\n    if: github.ref == 'refs/heads/main'\n",
        ),
        "gate-skipped",
    ),
    "always, and": (
        NIGHTLY,
        make_edit(
            "    needs: [chaos, history]\n    if: always()\n",
            "    needs: [chaos, history]\n    if: always() && needs.chaos.result == 'success'\n",
        ),
        "gate-skipped",
    ),
    "a release that GitHub skips": (
        NIGHTLY,
        lambda text: text + "\n  release:\n    needs: gate\n    runs-on: ubuntu-24.04\n    steps: [{run: ./release}]\n",
        "release-skipped",
    ),
    "one name for all attempts": (
        NIGHTLY,
        make_edit("name: chaos-gate-${{ github.run_attempt }}", "name: gate"),
        "name-used-twice",
    ),
    "a night that waits is dropped": (
        NIGHTLY,
        make_edit("      queue: max # Without this setting, a newer run cancels a run that is still queued.\n", ""),
        "waiting-run-dropped",
    ),
    "Azure: one name for all attempts": (
        AZURE_NIGHTLY,
        make_edit("chaos-gate-$(System.StageAttempt)-$(System.JobAttempt)", "chaos-gate"),
        "name-used-twice",
    ),
    "no recovery": (NIGHTLY, make_edit("exec meshkit-chaos recover chaos-results", "echo recovered"), "not-always"),
    "recovery after success only": (
        NIGHTLY,
        make_edit("      - name: Roll back any remaining faults\n        if: always()\n", "      - name: Undo\n"),
        "not-always",
    ),
    "records of good nights only": (
        NIGHTLY,
        make_edit("      - name: Upload the results\n        if: always()\n", "      - name: Upload the results\n"),
        "not-always",
    ),
    "an input in a script": (ON_DEMAND, make_edit('<<< "$SCENARIOS"', '<<< "${{ inputs.scenarios }}"'), "script-injection"),
    "nobody minds whether people were told": (
        NOTIFY,
        make_edit("      - name: Send notifications\n", "      - name: Send notifications\n        continue-on-error: true\n"),
        "failure-tolerated",
    ),
    "people are told of good nights only": (
        NIGHTLY,
        make_edit("    needs: [chaos, history, gate]\n    if: always()\n", "    needs: [chaos, history, gate]\n"),
        "not-told",
    ),
    "people are told when it went well": (
        NIGHTLY,
        make_edit(
            "    needs: [chaos, history, gate]\n    if: always()\n", "    needs: [chaos, history, gate]\n    if: success()\n"
        ),
        "not-told",
    ),
    "only good nights are shown": (
        NIGHTLY,
        make_edit(
            "    if: always() # Also run after failures, or the dashboard would keep showing the last passing run.\n", ""
        ),
        "not-shown",
    ),
    "only good nights are public": (
        NIGHTLY,
        make_edit("    if: always() && needs.dashboard.result", "    if: needs.dashboard.result"),
        "not-shown",
    ),
    "Azure: only good nights are shown": (
        AZURE_NIGHTLY,
        make_edit("      - chaos_tell\n    condition: always()\n", "      - chaos_tell\n"),
        "not-shown",
    ),
    "Azure: people are told of good nights only": (AZURE_NOTIFY, make_edit("    condition: always()\n", ""), "not-told"),
    "Azure: a step may fail": (
        AZURE_STEPS,
        make_edit("    displayName: Run the scenarios\n", "    displayName: Run the scenarios\n    continueOnError: true\n"),
        "failure-tolerated",
    ),
    "Azure: no results, no matter": (
        AZURE_STEPS,
        make_edit("      failTaskOnMissingResultsFile: true\n", ""),
        "missing-results-tolerated",
    ),
    "Azure: failed tests, no matter": (
        AZURE_STEPS,
        make_edit("      failTaskOnFailedTests: true\n", "      failTaskOnFailedTests: false\n"),
        "missing-results-tolerated",
    ),
    "Azure: the gate waits for green": (
        AZURE_NIGHTLY,
        make_edit("    dependsOn: history\n    condition: always()\n", "    dependsOn: history\n"),
        "gate-skipped",
    ),
    "Azure: the gate waits for an override that was approved": (
        AZURE_RELEASE,
        make_edit("    condition: always()\n    pool:", "    pool:"),
        "gate-skipped",
    ),
    "Azure: results of good nights only": (
        AZURE_STEPS,
        make_edit("  - task: PublishTestResults@2\n    condition: always()\n", "  - task: PublishTestResults@2\n"),
        "not-always",
    ),
    "Azure: a parameter in a script": (
        AZURE_STEPS,
        make_edit('<<< "$SCENARIOS"', '<<< "${{ parameters.scenarios }}"'),
        "script-injection",
    ),
    "Azure: a branch name in a script": (
        AZURE_STEPS,
        make_edit("${BUILD_SOURCEBRANCH#refs/heads/}", "$(Build.SourceBranchName)"),
        "script-injection",
    ),
}


@pytest.mark.parametrize("name", UNSAFE_EDITS)
def test_each_unsafe_edit_is_found(name: str) -> None:
    """Each edit of a scripted pipeline triggers exactly one rule besides that against scripts, at a valid position."""
    place, edit, rule = UNSAFE_EDITS[name]
    text = edit((SCRIPTED / f"{'azure' if place.startswith('azure') else 'github'}-{Path(place).name}").read_text())
    problems = check_pipeline_text(text, place)
    assert {what for _, _, what in problems} - {"not-plain-command"} == {rule}
    lines = text.split("\n")
    assert all(0 < line <= len(lines) and 0 < column <= len(lines[line - 1]) for line, column, _ in problems)


def test_every_rule_is_covered_by_an_edit() -> None:
    """Every rule is triggered by at least one of the edits, or another test expects its id."""
    elsewhere = "".join(path.read_text() for path in ROOT.glob("tests/*/ci/pipelines/*.py"))
    edited = {rule for _, _, rule in UNSAFE_EDITS.values()}
    assert [name for name, rule in RULES.items() if name not in edited and rule.id not in elsewhere] == []


def test_position_inside_script_is_exact() -> None:
    """A problem has the line and column of the command itself, not of its step."""
    text = "on: push\njobs:\n  a:\n    steps:\n      - run: |\n          ls\n          cd x; meshkit-chaos judge out || true\n"
    assert check_pipeline_text(text) == [(7, 17, "not-plain-command")]


@pytest.mark.parametrize(
    ("text", "rule"),
    [
        ("jobs: [", "MC001"),
        ("on: push\non: push\njobs: {}", "MC002"),
        ("just: a mapping\n", "MP001"),
        ("- a\n- list\n", "MP001"),
        ("", "MC001"),
    ],
)
def test_invalid_file_is_rejected_with_position(text: str, rule: str) -> None:
    """A file that cannot be read as a pipeline is an error and never counts as checked."""
    with pytest.raises(DocumentError) as caught:
        read_definition(text.encode(), path="x.yml")
    assert [problem.rule for problem in caught.value.problems] == [rule]
    assert caught.value.problems[0].line > 0


def test_keys_without_a_value_and_repeated_expressions_are_fine() -> None:
    """An event without options and Azure's repeated conditional keys are both normal in pipeline files."""
    read_definition(b"on:\n  workflow_dispatch:\njobs: {}\n", path="x.yml")
    read_definition(b"steps:\n- bash: ls\n  env:\n    ${{ if a }}:\n      B: c\n    ${{ if a }}:\n      D: e\n", path="x.yml")


def test_steps_inside_of_azure_conditions_and_deployments_are_seen() -> None:
    """Problems are found under ``${{ if }}``, in a stage and in a deployment's life cycle hooks."""
    script = "meshkit-chaos gate check || true"
    wrapped = f"stages:\n- stage: a\n  jobs:\n  - job: b\n    steps:\n    - ${{{{ if c }}}}:\n      - bash: {script}\n"
    assert [what for _, _, what in check_pipeline_text(wrapped)] == ["not-plain-command"]
    deployment = f"jobs:\n- deployment: a\n  strategy:\n    runOnce:\n      deploy:\n        steps:\n        - bash: {script}\n"
    assert [what for _, _, what in check_pipeline_text(deployment)] == ["not-plain-command"]


def test_notify_step_in_same_job_needs_always() -> None:
    """Steps after a failed one are skipped, so a step that reports the failure must always run."""
    job = "on: push\njobs:\n  a:\n    steps:\n    - run: meshkit-chaos gate check\n    - run: meshkit-chaos notify send out\n"
    assert check_pipeline_text(job) == [(6, 7, "not-told")]
    assert check_pipeline_text(job + "      if: always()\n") == []
    assert check_pipeline_text(job + "      if: success()\n") == [(7, 11, "not-told")]


def test_dashboard_job_may_fail_unless_it_judges() -> None:
    """A failed dashboard export need not fail the pipeline, but an evaluation in the same job must."""
    job = "jobs:\n  gate:\n    steps:\n    - run: meshkit-chaos gate check\n  shown:\n    needs: gate\n    if: always()\n"
    job += "    continue-on-error: true\n    steps:\n    - run: meshkit-chaos history pull x\n"
    assert check_pipeline_text(job + "    - run: meshkit-chaos dashboard export site\n") == []
    judging = "    - run: meshkit-chaos dashboard export site\n    - run: meshkit-chaos judge x\n"
    assert {what for _, _, what in check_pipeline_text(job + judging)} == {"failure-tolerated"}


def test_a_job_with_conditional_keys_is_seen() -> None:
    """An ``${{ if }}`` among a job's or step's keys does not hide it, and conditional dependencies count."""
    wrapped = "    ${{ if c }}:\n      dependsOn: b\n"
    gate = f"jobs:\n- job: a\n{wrapped}  steps:\n  - bash: exec meshkit-chaos gate check\n".replace("    $", "  $", 1)
    assert [what for _, _, what in check_pipeline_text(gate)] == ["gate-skipped"]
    assert check_pipeline_text(gate.replace("  steps:", "  condition: always()\n  steps:")) == []
    step = "steps:\n- bash: meshkit-chaos gate check || true\n  ${{ if c }}:\n    displayName: d\n"
    assert [what for _, _, what in check_pipeline_text(step)] == ["not-plain-command"]


def test_pipeline_without_meshkit_chaos_is_detected() -> None:
    """Files that never call meshkit-chaos are recognised, so that checking nothing is not mistaken for a pass."""
    assert not uses_meshkit_chaos(read_definition(b"jobs:\n  a:\n    steps:\n    - run: make\n", path="x.yml"))
    assert uses_meshkit_chaos(
        read_definition(b"jobs:\n  a:\n    uses: ./.github/workflows/chaos-release-gate.yml\n", path="x.yml")
    )
