"""Tests for CI annotations: within the service's limits, most urgent first, and safe from command injection."""

import re

import pytest

from meshkit_chaos.ci.pipelines.annotations import format_annotations
from meshkit_chaos.ci.pipelines.platforms.registry import PLATFORMS
from meshkit_chaos.verdict.model import EnvironmentName, InvocationVerdict, Repetition, VerdictName


def make_scenario_verdict(name: str, verdict: VerdictName, *, sentence: str = "why", flaky: bool = False) -> Repetition:
    return Repetition(scenario=name, title=name, verdict=verdict, sentence=sentence, runs=(), flaky=flaky)


def make_invocation_verdict(
    *scenarios: Repetition, verdict: VerdictName = "fail", environment: EnvironmentName = "clean"
) -> InvocationVerdict:
    return InvocationVerdict(
        invocation="01J0",
        verdict=verdict,
        environment=environment,
        sentence="all in all",
        subject={},
        scenarios=scenarios,
        runs=(),
    )


def test_pass_has_no_annotation() -> None:
    """A passing invocation produces no annotation on any platform."""
    for platform in PLATFORMS:
        assert (
            format_annotations(make_invocation_verdict(make_scenario_verdict("a", "pass"), verdict="pass"), platform=platform)
            == ""
        )


@pytest.mark.parametrize("verdict", ["fail", "inconclusive", "invalid", "not-run"])
@pytest.mark.parametrize(("platform", "prefix"), [("github", "::error "), ("azure", "##vso[task.logissue type=error]")])
def test_every_other_verdict_is_an_error(verdict: VerdictName, platform: str, prefix: str) -> None:
    """Anything but a pass is an error, because a warning or notice is easily mistaken for success."""
    for outcome in (
        make_invocation_verdict(make_scenario_verdict("a", verdict), verdict=verdict),
        make_invocation_verdict(verdict=verdict),
    ):
        annotations = format_annotations(outcome, platform=platform)
        assert annotations.startswith(prefix)


def test_a_dirty_environment_comes_first() -> None:
    """A dirty environment is the first error, even if every scenario passed."""
    annotations = format_annotations(
        make_invocation_verdict(make_scenario_verdict("a", "pass"), verdict="pass", environment="dirty"), platform="github"
    )
    assert annotations.startswith("::error title=meshkit-chaos::The environment was left dirty")


def test_annotations_respect_limit_and_count_the_rest() -> None:
    """GitHub silently drops errors beyond ten per step, so the last annotation counts the rest."""
    many = [make_scenario_verdict(f"s{number}", "inconclusive") for number in range(30)] + [
        make_scenario_verdict("worst", "fail")
    ]
    flaky = [make_scenario_verdict(f"f{number}", "pass", flaky=True) for number in range(30)]
    lines = format_annotations(make_invocation_verdict(*many, *flaky), platform="github").splitlines()
    assert sum(line.startswith("::error ") for line in lines) == 10
    assert sum(line.startswith("::warning ") for line in lines) == 10
    assert "worst" in lines[0]
    assert "22 more scenarios" in lines[9]


@pytest.mark.parametrize(
    "hostile", ["a\n::set-output name=x::y", "\r\n##vso[task.complete result=Succeeded]", "50%0A::error::x", "##[section]x"]
)
def test_hostile_text_cannot_inject_commands(hostile: str) -> None:
    """Each message stays on one line and has no command marker after its start."""
    for platform in ("github", "azure"):
        annotations = format_annotations(
            make_invocation_verdict(make_scenario_verdict("a", "fail", sentence=hostile)), platform=platform
        )
        assert annotations.count("\n") == 1
        assert not re.search(r"^.+##(?:vso)?\[", annotations)
        assert "%0A" not in annotations
