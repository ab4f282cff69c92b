"""Tests that applying each lint hint literally fixes its problem. Hints that need a user's decision are listed."""

import re
import shutil
from collections import Counter
from pathlib import Path
from typing import Final

import pytest

from meshkit_chaos.base.errors import Problem
from meshkit_chaos.gate.policy.loader import load_overrides, load_policy
from meshkit_chaos.notify.routes.loader import load_routing
from meshkit_chaos.scenario.lint.similar_names import ScenarioLabels
from tests.support.paths import SUPPORT
from tests.support.scenario.hint_applier import apply_hint
from tests.support.scenario.sample_files import load, load_lab_environment

MAX_STEPS: Final = 20

DECISIONS: Final = (
    # the user must choose between alternatives
    r"(valid here|known|active at this point|probes|roles|members|fault steps|there are): .*",
    r"use only one of them|set both|use it, or delete it|remove the (key|item), or write its value",
    r"rename (one of them|it)|give one of them an `id`|list each member once|put each document in its own file",
    r"write the keys out, or put them under `defaults:`|select the targets with .*",
    r"add `promql:`, `alert:` or `probe:`|repeat fewer times, or split the scenario|scrape them directly: .*",
    r"set `regression: on` in the requirements that should be.*|no template is available .*",
    # only the user knows what the scenario should say
    r"add `send` and `expect` to the `tcp` check .*|add the indicator `reloaded: .*",
    r"set 'expect' to a string that the response must contain|.*sha256sum.*",
    r"use lower-case letters, digits and '-'.*|.*letters, digits and '_'.*|for a binary protocol, .*",
    (
        r"use a smaller share|add a long-running client .*|also route .*|issue trackers do not accept .*"
        r"|.* two hexadecimal digits, .*|write less.*|change `good:` or "
        "the query|move the comparison from the query.*|remove `informational` from one of them"
    ),
    r"overlap fewer faults, or raise blast_radius|raise `timeout`, or shorten the holds and waits|raise .*",
    r"choose a different final value|ramp a duration, a share, a rate or a number|restart has no parameters",
    r"\w+ `network: isolated` .*",
    (
        r"choose another id|add the channel to a route, or remove it|add it to the `occasions` of a route|this URL supports no "
        "placeholders"
    ),
    (
        r"raise `runs`, or `false_alarms`|another person must approve it|add `second_approver`|"
        r"use the channel's keys "
        "for credentials instead"
    ),
    r"check the path, .*|also check a workload of the set model.*",
    r"if it holds interpreted code .*|.* for a program in a directory|.*, or remove the binary",
    # placeholders that the user must fill in
    r".*….*|add observe\.paused|use `basic:`|serve the metrics on a separate address that needs no secret",
    # explanations of a key or parameter
    r"[A-Z].*\.",
)

DOCUMENTS: Final = sorted(file for room in ("scenario", "gate", "notify") for file in (SUPPORT / room / "bad").glob("*.yaml"))
NOW: Final = 1_785_000_000 * 10**9


def lint_text(text: str, file: Path, folder: Path) -> tuple[Problem, ...]:
    """Return the problems that lint would report if ``file`` contained ``text``."""
    data = text.encode()
    match file.stem.rpartition("-")[2]:
        case "gate":
            return load_policy(data, path=file.name).problems
        case "overrides":
            return load_overrides(data, path=file.name, now=NOW).problems
        case "notify":
            return load_routing(data, path=file.name, labels=ScenarioLabels(owners=("mesh-team",))).problems
    own = folder / file.name
    own.write_text(text, encoding="utf-8")
    if (page := file.with_suffix(".prom")).exists():
        shutil.copy(page, folder)
    return load(own, load_lab_environment()).problems


def is_decision(problem: Problem) -> bool:
    return not problem.hint or any(re.fullmatch(form, problem.hint) for form in DECISIONS)


def count_problems(problems: tuple[Problem, ...]) -> Counter[tuple[str, str]]:
    """Count problems by rule and message, ignoring line numbers, which shift with each fix."""
    return Counter((one.rule, re.sub(r"(line|at) [\d:]+", "", one.message)) for one in problems)


def is_utf8(file: Path) -> bool:
    try:
        file.read_text(encoding="utf-8")
    except UnicodeDecodeError:
        return False
    return True


@pytest.mark.parametrize("file", [file for file in DOCUMENTS if is_utf8(file)], ids=lambda file: file.stem)
def test_following_the_hints_fixes_the_file(tmp_path: Path, file: Path) -> None:
    """Applied one after another, each hint fixes its problem, and only problems that need a decision remain."""
    text = file.read_text(encoding="utf-8")
    for _ in range(MAX_STEPS):
        problems = lint_text(text, file, tmp_path)
        problem = next((one for one in problems if not is_decision(one)), None)
        if problem is None:
            return
        changed = apply_hint(text, problem)
        assert changed is not None, f"nobody could follow this hint, and it is not listed as a decision: {problem}"
        after = count_problems(lint_text(changed, file, tmp_path))
        key = next(iter(count_problems((problem,))))
        assert after[key] < count_problems(problems)[key], (
            f"it is still there after its hint was followed: {problem}\n{changed}"
        )
        text = changed
    pytest.fail(f"the hints lead round in circles:\n{text}")


def test_every_listed_decision_matches_a_hint() -> None:
    """Each pattern in ``DECISIONS`` matches a hint that one of the invalid sample files produces."""
    hints = [
        line.removeprefix("  hint: ")
        for file in DOCUMENTS
        for line in file.with_suffix(".txt").read_text(encoding="utf-8").splitlines()
        if line.startswith("  hint: ")
    ]
    forms = [form for several in DECISIONS for form in re.split(r"\|(?![^(]*\))", several)]
    assert [form for form in forms if not any(re.fullmatch(form, hint) for hint in hints)] == []
