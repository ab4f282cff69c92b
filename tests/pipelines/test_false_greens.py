"""Tests that `pipelines check` finds and locates edits that hide failures, and finds none in the shipped files."""

from __future__ import annotations

from collections.abc import Callable

import pytest
from shipped import own_files, users_files

from meshkit_chaos.errors import DocumentError
from meshkit_chaos.pipelines.action_pins import PINS
from meshkit_chaos.pipelines.check_rules import RULES
from meshkit_chaos.pipelines.false_green_checks import find_pipeline_problems, uses_meshkit_chaos
from meshkit_chaos.pipelines.parser import read_definition

NIGHTLY = ".github/workflows/chaos-nightly.yml"
RELEASE = ".github/workflows/chaos-release-gate.yml"
SETUP = ".github/actions/chaos-setup/action.yml"
AZURE_SETUP = "azure-pipelines/chaos-setup.yml"
ON_DEMAND = ".github/workflows/chaos-on-demand.yml"
TELL = ".github/workflows/chaos-tell.yml"
WATCH = ".github/workflows/chaos-watch.yml"
AZURE_TELL = "azure-pipelines/chaos-tell.yml"
AZURE_NIGHTLY = "azure-pipelines/chaos-nightly.yml"
AZURE_RELEASE = "azure-pipelines/chaos-release-gate.yml"
AZURE_STEPS = "azure-pipelines/chaos-run-steps.yml"


def found(text: str, path: str = "pipeline.yml") -> list[tuple[int, int, str]]:
    """Return the line, column and rule name of each problem in a pipeline file."""
    problems = find_pipeline_problems(read_definition(text.encode(), path=path))
    return [(problem.line, problem.column, problem.rule.partition(" ")[2]) for problem in problems]


@pytest.mark.parametrize("place", users_files())
def test_nothing_is_found_in_what_is_written_for_users(place: str) -> None:
    """Every pipeline file that is generated for users passes the check."""
    assert found(users_files()[place], place) == []


@pytest.mark.parametrize("place", own_files())
def test_nothing_is_found_in_our_own(place: str) -> None:
    """Every pipeline file of this repository passes the check."""
    assert found(own_files()[place], place) == []


def replaced(old: str, new: str, *, last: bool = False) -> Callable[[str], str]:
    """Return a function that replaces ``old``, which must be present, as a user might."""

    def edit(text: str) -> str:
        assert old in text
        before, _, after = text.rpartition(old) if last else text.partition(old)
        return before + new + after

    return edit


EDITS: dict[str, tuple[str, Callable[[str], str], str]] = {
    "run || true": (NIGHTLY, replaced("--out chaos-results\n", "--out chaos-results || true\n"), "failure-tolerated"),
    "continue-on-error": (NIGHTLY, replaced("    timeout-minutes: 60\n", "    continue-on-error: true\n"), "failure-tolerated"),
    "a step may fail": (
        NIGHTLY,
        replaced("      - name: Run the scenarios\n", "      - name: Run the scenarios\n        continue-on-error: true\n"),
        "failure-tolerated",
    ),
    "a pipe without pipefail": (
        NIGHTLY,
        replaced("      - name: Check the release gate\n        shell: bash\n", "      - name: Would it?\n"),
        "failure-tolerated",
    ),
    "no files, no matter": (NIGHTLY, replaced("          if-no-files-found: error\n", ""), "missing-results-tolerated"),
    "only a warning": (
        NIGHTLY,
        replaced("if-no-files-found: error", "if-no-files-found: warn"),
        "missing-results-tolerated",
    ),
    "the gate waits for green": (
        NIGHTLY,
        replaced("    needs: [chaos, history]\n    if: always()\n", "    needs: [chaos, history]\n"),
        "gate-skipped",
    ),
    "the gate has a condition": (
        NIGHTLY,
        replaced(
            "    needs: [chaos, history]\n    if: always()\n",
            "    needs: [chaos, history]\n    if: github.ref == 'refs/heads/main'\n",
        ),
        "gate-skipped",
    ),
    "always, and": (
        NIGHTLY,
        replaced(
            "    needs: [chaos, history]\n    if: always()\n",
            "    needs: [chaos, history]\n    if: always() && needs.chaos.result == 'success'\n",
        ),
        "gate-skipped",
    ),
    "a release whatever the gate said": (
        NIGHTLY,
        lambda text: (
            text + "\n  release:\n    needs: gate\n    if: always()\n    runs-on: ubuntu-24.04\n    steps: [{run: ./release}]\n"
        ),
        "gate-ignored",
    ),
    "a release that GitHub skips": (
        NIGHTLY,
        lambda text: text + "\n  release:\n    needs: gate\n    runs-on: ubuntu-24.04\n    steps: [{run: ./release}]\n",
        "release-skipped",
    ),
    "one name for all attempts": (
        NIGHTLY,
        replaced("name: chaos-gate-${{ github.run_attempt }}", "name: gate"),
        "name-used-twice",
    ),
    "a night that waits is dropped": (
        NIGHTLY,
        replaced("      queue: max # Without this setting, a newer run cancels a run that is still queued.\n", ""),
        "waiting-run-dropped",
    ),
    "a name that nobody owns": (
        SETUP,
        replaced(" @ git+https://forge.example/mesh/chaos@" + "5" * 40, "==0.1.0"),
        "unowned-install",
    ),
    "an action for an old Node.js": (
        NIGHTLY,
        replaced(PINS["upload_artifact"].commit, "ea165f8d65b6e75b540449e92b4886f43607fa02"),
        "old-runtime",
    ),
    "Azure: one name for all attempts": (
        AZURE_NIGHTLY,
        replaced("chaos-gate-$(System.StageAttempt)-$(System.JobAttempt)", "chaos-gate"),
        "name-used-twice",
    ),
    "Azure: a name that nobody owns": (
        AZURE_SETUP,
        replaced(" @ git+https://forge.example/mesh/chaos@" + "5" * 40, ""),
        "unowned-install",
    ),
    "no recovery": (NIGHTLY, replaced("exec meshkit-chaos recover chaos-results", "echo recovered"), "not-always"),
    "recovery after success only": (
        NIGHTLY,
        replaced("      - name: Roll back any remaining faults\n        if: always()\n", "      - name: Undo\n"),
        "not-always",
    ),
    "records of good nights only": (
        NIGHTLY,
        replaced("      - name: Upload the results\n        if: always()\n", "      - name: Upload the results\n"),
        "not-always",
    ),
    "a tag": (NIGHTLY, replaced(f"@{PINS['checkout'].commit} # {PINS['checkout'].version}", "@v7"), "unpinned-action"),
    "an input in a script": (ON_DEMAND, replaced('<<< "$SCENARIOS"', '<<< "${{ inputs.scenarios }}"'), "script-injection"),
    "a delivery that fails is green": (
        TELL,
        replaced("--history chaos-history\n      - name: Save", "--history chaos-history || true\n      - name: Save"),
        "failure-tolerated",
    ),
    "nobody minds whether people were told": (
        TELL,
        replaced("      - name: Send notifications\n", "      - name: Send notifications\n        continue-on-error: true\n"),
        "failure-tolerated",
    ),
    "a watch that cannot be red": (
        WATCH,
        replaced("exec meshkit-chaos notify watch", "! meshkit-chaos notify watch"),
        "failure-tolerated",
    ),
    "people are told of good nights only": (
        NIGHTLY,
        replaced("    needs: [chaos, history, gate]\n    if: always()\n", "    needs: [chaos, history, gate]\n"),
        "not-told",
    ),
    "people are told when it went well": (
        NIGHTLY,
        replaced(
            "    needs: [chaos, history, gate]\n    if: always()\n", "    needs: [chaos, history, gate]\n    if: success()\n"
        ),
        "not-told",
    ),
    "only good nights are shown": (
        NIGHTLY,
        replaced("    if: always() # Also run after failures, or the dashboard would keep showing the last passing run.\n", ""),
        "not-shown",
    ),
    "only good nights are public": (
        NIGHTLY,
        replaced("    if: always() && needs.dashboard.result", "    if: needs.dashboard.result"),
        "not-shown",
    ),
    "Azure: only good nights are shown": (
        AZURE_NIGHTLY,
        replaced("      - chaos_tell\n    condition: always()\n", "      - chaos_tell\n"),
        "not-shown",
    ),
    "Azure: people are told of good nights only": (AZURE_TELL, replaced("    condition: always()\n", ""), "not-told"),
    "Azure: a step may fail": (
        AZURE_STEPS,
        replaced("    displayName: Run the scenarios\n", "    displayName: Run the scenarios\n    continueOnError: true\n"),
        "failure-tolerated",
    ),
    "Azure: no set -e": (
        AZURE_NIGHTLY,
        lambda text: replaced(
            "          set -euo pipefail\n          # Pass the token", "          # Pass the token", last=True
        )(text.partition("  - job: dashboard\n")[0]),
        "failure-tolerated",
    ),
    "Azure: no results, no matter": (
        AZURE_STEPS,
        replaced("      failTaskOnMissingResultsFile: true\n", ""),
        "missing-results-tolerated",
    ),
    "Azure: failed tests, no matter": (
        AZURE_STEPS,
        replaced("      failTaskOnFailedTests: true\n", "      failTaskOnFailedTests: false\n"),
        "missing-results-tolerated",
    ),
    "Azure: the gate waits for green": (
        AZURE_NIGHTLY,
        replaced("    dependsOn: history\n    condition: always()\n", "    dependsOn: history\n"),
        "gate-skipped",
    ),
    "Azure: the gate waits for an override that was approved": (
        AZURE_RELEASE,
        replaced("    condition: always()\n    pool:", "    pool:"),
        "gate-skipped",
    ),
    "Azure: results of good nights only": (
        AZURE_STEPS,
        replaced("  - task: PublishTestResults@2\n    condition: always()\n", "  - task: PublishTestResults@2\n"),
        "not-always",
    ),
    "Azure: a parameter in a script": (
        AZURE_STEPS,
        replaced('<<< "$SCENARIOS"', '<<< "${{ parameters.scenarios }}"'),
        "script-injection",
    ),
    "Azure: a branch name in a script": (
        AZURE_STEPS,
        replaced("${BUILD_SOURCEBRANCH#refs/heads/}", "$(Build.SourceBranchName)"),
        "script-injection",
    ),
}


@pytest.mark.parametrize("name", EDITS)
def test_each_edit_that_looks_green_is_found(name: str) -> None:
    """Each edit of a shipped file triggers exactly one rule, at a valid position."""
    place, edit, rule = EDITS[name]
    text = edit(users_files()[place])
    problems = found(text, place)
    assert {what for _, _, what in problems} == {rule}
    lines = text.split("\n")
    assert all(0 < line <= len(lines) and 0 < column <= len(lines[line - 1]) for line, column, _ in problems)


def test_every_rule_is_tried() -> None:
    """Every rule is triggered by at least one of the edits."""
    assert {rule for _, _, rule in EDITS.values()} == set(RULES)


def test_a_place_inside_a_script_is_exact() -> None:
    """A problem has the line and column of the command itself, not of its step."""
    text = "on: push\njobs:\n  a:\n    steps:\n      - run: |\n          ls\n          cd x; meshkit-chaos judge out || true\n"
    assert found(text) == [(7, 17, "failure-tolerated")]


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
def test_what_is_no_definition_is_refused_with_its_place(text: str, rule: str) -> None:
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
    assert [what for _, _, what in found(wrapped)] == ["failure-tolerated"]
    deployment = f"jobs:\n- deployment: a\n  strategy:\n    runOnce:\n      deploy:\n        steps:\n        - bash: {script}\n"
    assert [what for _, _, what in found(deployment)] == ["failure-tolerated"]


def test_telling_in_the_job_of_the_run_needs_always() -> None:
    """Steps after a failed one are skipped, so a step that reports the failure must always run."""
    job = "on: push\njobs:\n  a:\n    steps:\n    - run: meshkit-chaos gate check\n    - run: meshkit-chaos notify send out\n"
    assert found(job) == [(6, 7, "not-told")]
    assert found(job + "      if: always()\n") == []
    assert found(job + "      if: success()\n") == [(7, 11, "not-told")]


def test_a_job_that_tells_may_run_whatever_the_gate_said_and_no_release_hides_in_it() -> None:
    """A job may notify about a blocked build, but an unknown script in that job could be a release."""
    gate = "jobs:\n  gate:\n    steps:\n    - run: meshkit-chaos gate check\n"
    steps = "    - run: pip install x\n    - run: meshkit-chaos notify send out\n"
    tell = f"  tell:\n    needs: gate\n    if: always()\n    steps:\n{steps}"
    assert found(gate + tell) == []
    assert [what for _, _, what in found(gate + tell + "    - run: ./release.sh\n")] == ["gate-ignored"]


def test_a_job_that_writes_the_dashboard_may_fail_and_nothing_that_judges_hides_in_it() -> None:
    """A failed dashboard export need not fail the pipeline, but an evaluation or a release in the same job must."""
    job = "jobs:\n  gate:\n    steps:\n    - run: meshkit-chaos gate check\n  shown:\n    needs: gate\n    if: always()\n"
    job += "    continue-on-error: true\n    steps:\n    - run: meshkit-chaos history pull x\n"
    assert found(job + "    - run: meshkit-chaos dashboard export site\n") == []
    judging = "    - run: meshkit-chaos dashboard export site; meshkit-chaos judge x\n"
    assert {what for _, _, what in found(job + judging)} == {"failure-tolerated", "gate-ignored"}
    released = "    - run: meshkit-chaos dashboard export site\n    - run: ./release.sh\n"
    assert {what for _, _, what in found(job + released)} == {"failure-tolerated", "gate-ignored"}


def test_a_job_with_conditional_keys_is_seen() -> None:
    """An ``${{ if }}`` among a job's or step's keys does not hide it, and conditional dependencies count."""
    wrapped = "    ${{ if c }}:\n      dependsOn: b\n"
    gate = f"jobs:\n- job: a\n{wrapped}  steps:\n  - bash: exec meshkit-chaos gate check\n".replace("    $", "  $", 1)
    assert [what for _, _, what in found(gate)] == ["gate-skipped"]
    assert found(gate.replace("  steps:", "  condition: always()\n  steps:")) == []
    step = "steps:\n- bash: meshkit-chaos gate check || true\n  ${{ if c }}:\n    displayName: d\n"
    assert [what for _, _, what in found(step)] == ["failure-tolerated"]


def test_a_definition_without_us_is_told_from_one_that_has_us() -> None:
    """Files that never call meshkit-chaos are recognised, so that checking nothing is not mistaken for a pass."""
    assert not uses_meshkit_chaos(read_definition(b"jobs:\n  a:\n    steps:\n    - run: make\n", path="x.yml"))
    assert uses_meshkit_chaos(
        read_definition(b"jobs:\n  a:\n    uses: ./.github/workflows/chaos-release-gate.yml\n", path="x.yml")
    )
