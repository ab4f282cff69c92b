"""`pipelines check` verifies the release jobs that the project file declares, on every platform."""

import json
import re
from pathlib import Path

import pytest

from meshkit_chaos.cli.app import run
from tests.support.ci.pipelines.shipped_pipelines import INSTALL

pytestmark = pytest.mark.usefixtures("own_state")


PROJECT = Path("chaos-project.yaml")
FILES = {"github": ".github/workflows/own.yml", "azure": "elsewhere/own.yml", "gitlab": ".gitlab-ci.yml"}
HEADS = {
    "github": "jobs:\n  gate: {uses: ./.github/workflows/chaos-release-gate.yml}\n",
    "azure": "jobs:\n- template: ../azure-pipelines/chaos-release-gate.yml\n",
    "gitlab": "include: .gitlab/chaos.yml\n",
}
JOBS = {"github": "  %s: {steps: [{run: ls}], %s}\n", "azure": "- {job: %s, steps: [{bash: ls}], %s}\n"}
JOBS["gitlab"] = "%s: {script: ls, %s}\n"
OPEN = "needs.gate.result == 'success' && needs.gate.outputs.open == 'true'"
GITHUB = f'needs: gate, if: "!cancelled() && {OPEN}"'
AZURE, GITLAB = "dependsOn: chaos_release_gate", "needs: [chaos-release-gate]"
SUCCEEDED = "eq(dependencies.chaos_release_gate.result, 'Succeeded')"


def generate(platform):
    assert run(["init", "--simulated"]) == run(["pipelines", "init", platform, "--install", INSTALL]) == 0


def write_release(platform, text):
    """Write a pipeline file, and declare its job `upload`."""
    Path(FILES[platform]).parent.mkdir(exist_ok=True)
    Path(FILES[platform]).write_text(text)
    declare(f"release_jobs: [{{file: {FILES[platform]}, job: upload}}]")


def declare(line):
    PROJECT.write_text(re.sub("release_jobs.*\n", "", PROJECT.read_text()) + f"{line}\n")


def check(capsys, *paths):
    capsys.readouterr()
    code = run(["pipelines", "check", "--format", "json", *paths])
    problems = json.loads(capsys.readouterr().out)
    assert code == bool(problems)
    return problems


def rules(problems):
    return [problem["rule"].split()[0] for problem in problems]


@pytest.mark.parametrize(
    ("platform", "file"),
    [
        ("github", ".github/workflows/own.yml"),
        ("github", ".github/workflows/chaos-nightly.yml"),
        ("azure", "azure-pipelines.yml"),
        ("gitlab", ".gitlab-ci.yml"),
    ],
)
def test_any_own_job_requires_the_declaration(capsys, platform, file):
    """Generated files alone are clean. The hint's list finds the ungated job, and its empty list ends the error."""
    generate(platform)
    assert check(capsys) == []
    before = Path(file).read_text() if Path(file).exists() else "jobs:\n"
    Path(file).write_text(before + JOBS[platform] % ("build-and-release", ""))
    (problem,) = check(capsys)
    assert (rules([problem]), problem["path"]) == (["MP125"], file)
    listed, empty = re.findall("`(.*?)`", problem["hint"])
    declare(listed)
    assert rules(check(capsys)) == ["MP122"]
    declare(empty)
    assert check(capsys) == []
    declare("")
    Path("chaos-gate.yaml").unlink()
    assert check(capsys) == []


@pytest.mark.parametrize(
    ("platform", "between", "keys", "expected"),
    [
        ("github", "", GITHUB, []),
        ("github", GITHUB, "needs: sign, if: always() && needs.sign.result == 'success'", []),
        ("github", "", "", ["MP122"]),
        ("github", "", "needs: gate, if: always()", ["MP104"]),
        ("github", "", "needs: gate, if: ALWAYS()", ["MP104"]),
        ("github", "", "needs: gate, if: always() && needs.gate.result == 'success'", ["MP104"]),
        ("github", "", f"needs: gate, if: always() && !({OPEN})", ["MP104"]),
        ("github", "", "needs: gate, if: success() || inputs.force", ["MP110", "MP104"]),
        ("github", "needs: gate, if: always()", "needs: sign, if: always() && needs.sign.result == 'success'", ["MP104"]),
        ("azure", "", AZURE, []),
        ("azure", AZURE, "dependsOn: sign", []),
        ("azure", "", f"{AZURE}, condition: 'and(succeeded(), or(a, b))'", []),
        ("azure", "", f'{AZURE}, condition: "{SUCCEEDED}"', []),
        ("azure", "", "", ["MP122"]),
        ("azure", "", f"{AZURE}, condition: 'eq(a, b)'", ["MP104"]),
        ("azure", "", f"{AZURE}, condition: 'or(succeeded(), a)'", ["MP104"]),
        ("azure", "", AZURE + ", '${{ if a }}': {condition: always()}", ["MP104"]),
        ("azure", f"{AZURE}, condition: always()", "dependsOn: sign", ["MP104"]),
        ("gitlab", "", f"{GITLAB}, extends: .chaos-release, when: manual", []),
        ("gitlab", "needs: [{job: chaos-release-gate}]", "needs: !reference [sign, needs]", []),
        ("gitlab", GITLAB, "needs: [sign]", []),
        ("gitlab", "", "stage: deploy", ["MP122"]),
        ("gitlab", "", "extends: .from-another-file", ["MP122"]),
        ("gitlab", "", "needs: [from-another-file]", ["MP122"]),
        ("gitlab", "needs: [upload]", "needs: [sign]", ["MP122"]),
        ("gitlab", "", "needs: [{job: chaos-release-gate, optional: true}]", ["MP104"]),
        ("gitlab", "", f"{GITLAB}, rules: [{{when: always}}]", ["MP104"]),
        ("gitlab", "", f"{GITLAB}, rules: [{{needs: []}}]", ["MP104"]),
        ("gitlab", f"{GITLAB}, when: on_failure", "needs: [sign]", ["MP104"]),
    ],
)
def test_closed_gate_must_stop_the_release(capsys, platform, between, keys, expected):
    """The job needs the gate's success, directly or through the job `sign`."""
    generate(platform)
    write_release(platform, HEADS[platform] + JOBS[platform] % ("sign", between) + JOBS[platform] % ("upload", keys))
    assert rules(check(capsys)) == expected


@pytest.mark.parametrize(
    ("keys", "expected"),
    [
        ("", []),
        ("dependsOn: a, condition: 'and(succeeded(), eq(1, 1))'", []),
        ("condition: 'eq(1, 1)'", ["MP122"]),
        ("dependsOn: []", ["MP122"]),
    ],
)
def test_azure_stage_can_wait_for_the_gate(capsys, keys, expected):
    """Without `dependsOn`, a stage follows the previous one."""
    generate("azure")
    gate = "- {stage: a, jobs: [{template: ../azure-pipelines/chaos-release-gate.yml}]}"
    write_release("azure", f"stages:\n{gate}\n- {{stage: b, jobs: [{{job: upload}}], {keys}}}\n")
    assert rules(check(capsys)) == expected


@pytest.mark.parametrize(
    ("platform", "fixed"),
    [
        ("github", "jobs:\n  {0}\n  upload:\n    {1}\n    {2}\n"),
        ("azure", "jobs:\n{0}\n- job: upload\n  {1}\n"),
        ("gitlab", "upload:\n  {0}\n"),
    ],
)
def test_hint_adds_the_gate(capsys, platform, fixed, golden):
    """The hint's code gates a job whose file has no gate yet."""
    generate(platform)
    write_release(platform, ("" if platform == "gitlab" else "jobs:\n") + JOBS[platform] % ("upload", ""))
    (problem,) = check(capsys)
    assert f"{problem['message']}: {problem['hint']}" == golden
    write_release(platform, fixed.format(*re.findall("`(.*?)`", problem["hint"])))
    assert check(capsys) == []


def test_gate_and_release_must_be_separate_jobs(capsys):
    """The check cannot know which step releases, and a comment does not silence the error."""
    generate("github")
    job = "upload: {steps: [{run: meshkit-chaos ci gate}, {run: ls}]} # meshkit-chaos: ignore[MP122]"
    write_release("github", f"jobs:\n  {job}\n")
    assert rules(check(capsys)) == ["MP122"]


@pytest.mark.parametrize("platform", FILES)
def test_declared_job_must_exist(capsys, platform):
    """A renamed job or file is reported in the project file. With paths, only the jobs of those files are checked."""
    generate(platform)
    write_release(platform, HEADS[platform] + JOBS[platform] % ("renamed", ""))
    (problem,) = check(capsys)
    assert (rules([problem]), problem["path"], "renamed" in problem["hint"]) == (["MP124"], str(PROJECT), True)
    assert check(capsys, str(next(Path().rglob("chaos.yml" if platform == "gitlab" else "chaos-nightly.yml")))) == []
    Path(FILES[platform]).unlink()
    assert rules(check(capsys)) == ["MP124"]


def test_invalid_declaration_is_not_a_clean_check():
    """A typo must not turn the check of the release jobs off."""
    generate("github")
    declare("release_jobs: [release]")
    assert run(["pipelines", "check"]) == 4
