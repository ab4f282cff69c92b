"""A step that calls meshkit-chaos must be one plain command."""

import json
import re

import pytest

from meshkit_chaos.ci.pipelines.checks.hidden_failures import find_pipeline_problems
from meshkit_chaos.ci.pipelines.checks.jobs import COMMANDS, find_tool_calls
from meshkit_chaos.ci.pipelines.platforms.parser import read_definition
from meshkit_chaos.cli.app import cli
from tests.support.ci.pipelines.shipped_pipelines import INSTALL
from tests.support.paths import ROOT

PIPELINES = {
    "github": "jobs: {a: {steps: [{run: ls | wc}, {run: %s}]}}",
    "azure": "steps: [{bash: ls | wc}, {bash: %s}]",
    "gitlab": "a: {script: [ls | wc, %s]}",
}


def find_rules(platform, script):
    definition = read_definition((PIPELINES[platform] % json.dumps(script)).encode(), path="x.yml")
    assert definition.platform == platform
    return [problem.rule.split()[0] for problem in find_pipeline_problems(definition)]


@pytest.mark.parametrize("platform", PIPELINES)
@pytest.mark.parametrize(
    "script",
    [
        "meshkit-chaos lint",
        "# why\nexec meshkit-chaos -q lint \\\n  a.yaml\n",
        "python -m meshkit_chaos lint",
        ".venv/bin/meshkit-chaos lint --format json > lint.json",
        "meshkit-chaos lint \"$A; b\" 'c | d' $(Build.SourcesDirectory) ${{ runner.temp || 'e' }}",
    ],
)
def test_plain_command_is_accepted(platform, script):
    """Quotes, variables, comments and continued lines do not change the exit code."""
    assert len(find_tool_calls(script)) == 1
    assert find_rules(platform, script) == []


@pytest.mark.parametrize("platform", PIPELINES)
@pytest.mark.parametrize(
    "script",
    [
        *(f"meshkit-chaos lint{rest}" for rest in (" || true", " | tee log", " &", "; true", "\nls", " \\\n# a\nls", ' "a')),
        *(f"{start}meshkit-chaos lint" for start in ("! ", "echo ", "true || ", "exit 0\n", "set -e\n", "uv run ", "#\\\n! ")),
        "meshkit-chaos --quiet history list | head",
        'meshkit-chaos lint "$(meshkit-chaos test)"',
        "bash -c 'meshkit-chaos lint'",
        "python3 -m meshkit_chaos lint || true",
    ],
)
def test_any_other_script_is_reported(platform, script):
    """The check does not try to determine whether the script is harmless."""
    assert find_rules(platform, script) == ["MP115"]


@pytest.mark.parametrize(
    "script", [INSTALL, "ls; meshkit-chaos --version", "# meshkit-chaos run\nls", "cd meshkit-chaos\ntest a"]
)
def test_name_without_a_command_is_not_a_call(script):
    """Install steps can be scripts."""
    assert find_tool_calls(script) == ()


def test_every_command_is_recognised():
    """A call of a command that is missing from the list would not be checked."""
    assert sorted(COMMANDS) == sorted(cli.list_commands(None))


def test_docs_and_messages_never_install_by_bare_name() -> None:
    """Our docs and messages must not install by the unowned package name, because people copy them into pipelines."""
    pages = [*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md"), *ROOT.glob("examples/**/*.md"), *ROOT.glob("src/**/*.py")]
    bare = re.compile(r"install '?meshkit-chaos(?:\[\w+\])?(?:'|==)(?! @)")
    assert [path.name for path in pages if bare.search(path.read_text(encoding="utf-8"))] == []
