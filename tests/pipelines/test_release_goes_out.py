"""Tests that a release job runs exactly when the gate opens, by applying GitHub's job skipping rules to the workflows."""

from __future__ import annotations

import re
import textwrap
from pathlib import Path
from typing import Any

import pytest
import yaml
from github_jobs import Forge, Steps
from shipped import ROOT, own_files, parsed, users_files

from meshkit_chaos.cli.app import run
from meshkit_chaos.pipelines.false_green_checks import find_pipeline_problems
from meshkit_chaos.pipelines.parser import read_definition

GATE = ".github/workflows/chaos-release-gate.yml"
TELL = ".github/workflows/chaos-tell.yml"
OPEN = "echo open=true"


def told_in_the_gate(text: str) -> str:
    """Return the example jobs from the header comment of the gate workflow."""
    head = text.partition("\nname: ")[0]
    return textwrap.dedent("\n".join(re.findall(r"^#  ( .*)$", head, re.MULTILINE)))


def told_in_the_guide() -> list[str]:
    """Return every workflow with a release job from the CI guide."""
    page = (ROOT / "docs/ci.md").read_text()
    return [text for text in re.findall(r"```yaml\n(.*?)```", page, re.DOTALL) if "  release:" in text]


CALLERS = [told_in_the_gate(users_files()[GATE]), told_in_the_gate(own_files()[GATE]), *told_in_the_guide()]


def forge(*, opens: bool, approved: bool = True, released: bool = True) -> Forge:
    """Return a simulator for the shipped gate workflow, whose jobs have the given outcomes."""
    decides = parsed(users_files()[GATE])["jobs"]["release-gate"]["steps"]
    (step,) = [step for step in decides if OPEN in step.get("run", "")]

    def works(job: str) -> Steps | None:
        fine = {"release-gate": opens, "override": approved, "release": released}.get(job, True)
        return {step["id"]: {"open": "true"}} if fine else None

    return Forge(files={GATE: users_files()[GATE], TELL: users_files()[TELL]}, works=works)


def asking(caller: str) -> str:
    """Return the same workflow with an override requested."""
    document: dict[str, Any] = parsed(caller)
    document["jobs"]["chaos-gate"]["with"] = {"override-scenario": "leader-killed"}
    return yaml.safe_dump(document)


@pytest.mark.parametrize("caller", CALLERS, ids=range(len(CALLERS)))
def test_a_release_goes_out_when_the_gate_opens_and_not_when_it_blocks(caller: str) -> None:
    """The release follows the gate without an override and with an approved one. An unapproved override always skips it."""
    assert forge(opens=True).run(caller)["release"].result == "success"
    assert forge(opens=False).run(caller)["release"].result == "skipped"
    asked = asking(caller)
    jobs = forge(opens=True).run(asked)
    assert jobs["chaos-gate"].inside["override"].result == "success"
    assert jobs["release"].result == "success"
    assert forge(opens=False).run(asked)["release"].result == "skipped"
    for opens in (True, False):
        assert forge(opens=opens, approved=False).run(asked)["release"].result == "skipped"


@pytest.mark.parametrize("caller", CALLERS, ids=range(len(CALLERS)))
def test_after_a_rerun_the_release_does_what_the_gate_says_now(caller: str) -> None:
    """A rerun checks a blocked gate again, but keeps an open gate's result if only the release job failed."""
    for text in (caller, asking(caller)):
        blocked = forge(opens=False).run(text)
        assert forge(opens=False).run(text, before=blocked)["release"].result == "skipped"
        assert forge(opens=True).run(text, before=blocked)["release"].result == "success"
        broken = forge(opens=True, released=False).run(text)
        assert broken["release"].result == "failure"
        assert forge(opens=False).run(text, before=broken)["release"].result == "success"


RELEASE = "  release:\n    needs: {needs}\n{condition}    runs-on: ubuntu-24.04\n    steps: [{{run: ./release.sh}}]\n"
CALLED = f"on: push\njobs:\n  chaos-gate:\n    uses: ./{GATE}\n  build:\n    steps: [{{run: make}}]\n"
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
def test_the_check_finds_exactly_the_releases_that_would_be_skipped_and_its_hint_mends_them(condition: str, needs: str) -> None:
    """The check reports exactly the releases that GitHub would skip, and the suggested condition makes them follow the gate."""
    line = f"    if: {condition}\n" if condition else ""
    text = CALLED + RELEASE.format(needs=needs, condition=line)
    goes = forge(opens=True).run(text)["release"].result == "success"
    found = [
        one for one in find_pipeline_problems(read_definition(text.encode(), path="x.yml")) if "release-skipped" in one.rule
    ]
    assert (not found) is goes
    for problem in found:
        assert problem.hint is not None
        mended = CALLED + RELEASE.format(needs=needs, condition=f"    {problem.hint}\n")
        assert forge(opens=True).run(mended)["release"].result == "success"
        assert forge(opens=False).run(mended)["release"].result == "skipped"
        assert find_pipeline_problems(read_definition(mended.encode(), path="x.yml")) == ()


def test_a_gate_is_known_by_what_it_does_whatever_its_file_is_called(
    own_state: Path, capsys: pytest.CaptureFixture[str], golden
) -> None:
    """A gate is recognised by its content, even through an intermediate workflow, where the release would also be skipped."""
    folder = own_state / ".github/workflows"
    folder.mkdir(parents=True)
    (folder / "may-it-go.yml").write_text(users_files()[GATE])
    between = "on: {workflow_call: {}}\njobs:\n  ask: {uses: ./.github/workflows/may-it-go.yml}\n"
    (folder / "between.yml").write_text(between)
    for name in ("may-it-go", "between"):
        text = (CALLED + RELEASE.format(needs="chaos-gate", condition="")).replace("chaos-release-gate", name)
        (folder / "release.yml").write_text(text)
        assert run(["pipelines", "check"]) == 1
        said = capsys.readouterr().out
        assert said == golden
        assert 'value: "${{ jobs.ask.outputs.open }}"' in said, "what stands between must hand it on"
    (folder / "may-it-go.yml").write_text("on: {workflow_call: {}}\njobs: {a: {steps: [{run: meshkit-chaos lint}]}}\n")
    assert run(["pipelines", "check"]) == 0


def test_what_comes_behind_the_release_is_found_too() -> None:
    """The rule considers all upstream jobs, not only direct dependencies."""
    condition = f"    if: {CONDITIONS[-1]}\n"
    text = CALLED + RELEASE.format(needs="chaos-gate", condition=condition)
    text += "  announce:\n    needs: release\n    steps: [{run: ls}]\n"
    assert forge(opens=True).run(text)["announce"].result == "skipped"
    (problem,) = find_pipeline_problems(read_definition(text.encode(), path="x.yml"))
    assert (problem.line, problem.hint) == (12, "if: ${{ !cancelled() && needs.release.result == 'success' }}")


def test_a_gate_in_the_same_file_is_held_to_the_rule_as_well() -> None:
    """The gate can open although a shard failed, so the release job after it needs an explicit condition."""
    text = (
        "on: push\njobs:\n  chaos:\n    steps: [{run: make}]\n  gate:\n    needs: chaos\n    if: always()\n"
        "    steps: [{run: meshkit-chaos gate check}]\n  release:\n    needs: gate\n    steps: [{run: ls}]\n"
    )
    (problem,) = find_pipeline_problems(read_definition(text.encode(), path="x.yml"))
    assert problem.hint == "if: ${{ !cancelled() && needs.gate.result == 'success' }}"


def test_a_gate_that_does_not_say_that_it_opened_is_found() -> None:
    """A gate workflow without the `open` output, as the first version generated it, is reported."""
    text = re.sub(r"    outputs:\n      open:\n        description:.*\n        value:.*\n", "", users_files()[GATE])
    (problem,) = find_pipeline_problems(read_definition(text.encode(), path=GATE))
    assert "MP110" in problem.rule
    assert "jobs.release-gate.outputs.open" in str(problem.hint)
