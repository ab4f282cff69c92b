"""`pipelines init gitlab` keeps the user's files, and `pipelines check` reads GitLab's YAML dialect."""

import pytest

from meshkit_chaos.base.errors import DocumentError
from meshkit_chaos.ci.pipelines.checks.hidden_failures import find_pipeline_problems
from meshkit_chaos.ci.pipelines.platforms.parser import read_definition
from tests.support.ci.pipelines.shipped_pipelines import CLUSTER_SETTINGS, FULL_SETTINGS, render_pipelines, with_changes

INCLUDE = "include: .gitlab/chaos.yml\n"
GATE = "gate: {script: meshkit-chaos ci gate --trusted-branch main}\n"
RUN = "chaos: {script: meshkit-chaos ci run, after_script: [meshkit-chaos ci recover]}\n"


def find_rules(text: str, path: str = ".gitlab-ci.yml") -> list[str]:
    return [one.rule.split()[0] for one in find_pipeline_problems(read_definition(text.encode(), path=path))]


@pytest.mark.parametrize(
    "text",
    [
        INCLUDE + "release: {needs: [chaos-release-gate], script: x, when: manual}",
        INCLUDE + "sign: {needs: [{job: chaos-release-gate}], script: x}\nrelease: {needs: [sign], script: x}",
        INCLUDE + ".a: &a {needs: [chaos-release-gate]}\n.b: &b {script: x}\nrelease: {<<: *a, <<: [*b]}",
        INCLUDE + ".a: {needs: [chaos-release-gate]}\nrelease: {needs: !reference [.a, needs], script: x}",
        INCLUDE + "release: {extends: .from-another-file, script: [!reference [.unknown, script]]}",
        INCLUDE + "build: {extends: .chaos-release, script: x}\nchaos-release-gate: {needs: [build]}",
        INCLUDE + "default: {retry: 2}\nchaos-run: {timeout: 3h}",
        INCLUDE + "chaos-release-gate: {variables: {CHAOS_DIGEST: tested}}",
        GATE + "release: {stage: deploy, script: x}",
        "spec: {inputs: {a: }}\n---\n" + RUN,
        "a: {extends: b, script: !reference [a, script]}\nb: {extends: a, script: !reference []}",
    ],
)
def test_sound_pipelines_have_no_findings(text: str) -> None:
    """Merge keys, references, headers, cycles and jobs from other files are read without a finding."""
    assert find_rules(text) == []


@pytest.mark.parametrize(
    ("text", "rule"),
    [
        (INCLUDE + "chaos-release-gate: {allow_failure: {exit_codes: 2}}", "MP101"),
        (INCLUDE + "chaos-release-gate: {script: echo open}", "MP120"),
        (".chaos-release: {rules: [{if: $CI_COMMIT_TAG, allow_failure: true}]}", "MP101"),
        (".soft: {allow_failure: true}\n" + GATE.replace("{", "{extends: .soft, "), "MP101"),
        (GATE.replace("{", "{when: manual, "), "MP103"),
        (GATE.replace("{", "{script: x, after_"), "MP103"),
        ("default: {retry: 2}\n" + RUN, "MP101"),
        ("chaos: {script: meshkit-chaos run}", "MP105"),
    ],
)
def test_a_hidden_failure_is_found_once(text: str, rule: str) -> None:
    """Each way around the gate has one finding."""
    assert find_rules(text) == [rule]


@pytest.mark.parametrize("settings", [CLUSTER_SETTINGS, with_changes(FULL_SETTINGS, bisect="1h")], ids=["clusters", "bisect"])
def test_generated_files_have_no_findings(settings) -> None:
    """The optional jobs follow the rules too."""
    assert [rule for path, text in render_pipelines("gitlab", settings).items() for rule in find_rules(text, path)] == []


def test_other_platforms_do_not_get_the_dialect() -> None:
    """A merge key in a GitHub workflow is still an error."""
    with pytest.raises(DocumentError):
        find_rules("jobs: {a: &a {steps: []}, b: {<<: *a}}", "workflow.yml")


@pytest.mark.parametrize(
    ("text", "rule"),
    [
        (".chaos-release: {rules: [{if: $CI_COMMIT_TAG, when: always}]}", "MP104"),
        (".chaos-release: {extends: .mine}\n.mine: {when: on_failure}", "MP104"),
        (".chaos-prepare: {retry: 2}", "MP101"),
        ("chaos-report: {when: on_success}", "MP105"),
        ("chaos-run: {artifacts: {paths: [logs]}}", "MP105"),
        ("chaos-run-2: {after_script: [echo done]}", "MP105"),
        ("chaos-run: {artifacts: {when: on_success}, after_script: [!reference [.chaos-scenarios, after_script]]}", "MP105"),
        (".chaos-defaults: {allow_failure: true}", "MP101"),
        (".chaos-check: {rules: [{allow_failure: true}]}", "MP101"),
        ("chaos-run: {allow_failure: {exit_codes: 1}}", "MP101"),
    ],
)
def test_settings_that_generated_jobs_inherit_are_checked(text, rule):
    """The jobs themselves are in another file."""
    assert find_rules(text, ".gitlab/chaos-prepare.yml") == [rule]
