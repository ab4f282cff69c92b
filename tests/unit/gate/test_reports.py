"""Tests of a decision in each output format: outcome first, escaped, within its size limit, and never green if blocked."""

import json
import re
from xml.etree import ElementTree as ET

import pytest
from hypothesis import given
from hypothesis import strategies as st
from jsonschema import Draft202012Validator
from msgspec import structs

from meshkit_chaos.gate.model import Decision, Item, ItemCode, OverrideUse, Sighting
from meshkit_chaos.gate.output.data import decision_json, decision_junit, decision_schema
from meshkit_chaos.gate.output.markdown import MIN_BUDGET, decision_markdown
from meshkit_chaos.gate.output.text import decision_text
from meshkit_chaos.gate.subject import Subject
from tests.support.gate.gate_builders import make_decision, make_history, make_overrides, make_policy, make_result, make_run
from tests.support.gate.override_texts import OVERRIDE_TEMPLATE

TWO_REQUIREMENTS = make_policy(
    "version: 1\nmatch: commit\nrequirements:\n  - {id: leadership, scenarios: [leader-killed, leader-paused]}\n"
    "  - {id: later, scenarios: [shards-moved], mode: shadow}\n"
)
BLOCKED = make_decision(
    make_history(
        make_result("fail", hours=2),
        make_result("fail", hours=26, commit="badc0de"),
        make_result("pass", hours=50, commit="900d"),
        make_result("pass", scenario="leader-paused", hours=2),
    ),
    TWO_REQUIREMENTS,
)
OPEN = make_decision(make_history(make_result("fail")), file=make_overrides(OVERRIDE_TEMPLATE % "{within: 9s}"))
HOSTILE_TEXT = "</td>|<script>x</script> `a` [b](c)\n\x1b[31m@team #1 \u202e"
TEXTS = st.text(max_size=40) | st.just(HOSTILE_TEXT)
CODES = st.sampled_from(ItemCode.__args__)


@st.composite
def decisions(draw: st.DrawFn) -> Decision:
    """Generate decisions with arbitrary text in every text field."""
    items = tuple(
        Item(
            requirement=draw(TEXTS),
            scenario=draw(TEXTS),
            mode=draw(st.sampled_from(["shadow", "blocking"])),
            code=draw(CODES),
            sentence=draw(TEXTS),
            remedy=draw(TEXTS),
            first_bad=Sighting(invocation="i", at=0, verdict="fail", subject={draw(TEXTS): draw(TEXTS)}),
            notes=(draw(TEXTS),),
        )
        for _ in range(draw(st.integers(0, 4)))
    )
    blocked = any(item.blocks for item in items) or not any(item.mode == "blocking" for item in items)
    use = OverrideUse(id=draw(TEXTS), scenario="s", objective="o", refusal="", sentence=draw(TEXTS), identity=draw(TEXTS))
    base = structs.replace(BLOCKED, items=items, overrides=(use,), sentence=draw(TEXTS), subject={draw(TEXTS): draw(TEXTS)})
    return structs.replace(base, open=not blocked, exit_code=2 if blocked else 0)


OVERRIDE = (
    "meshkit-chaos gate override leader-killed converge-one-leader --within 8s --subject commit=c0ffee --subject branch=main "
    "--reason … --ticket … --author … --approver …"
)


def test_text_report_starts_with_the_decision(golden) -> None:
    """The first line says what blocks. Below it are the first bad build, the last good build, and how to open the gate."""
    lines = decision_text(BLOCKED).splitlines()
    assert lines[0] == golden
    failed = next(number for number, line in enumerate(lines) if "✗ leader-killed (failed)" in line)
    assert lines[failed + 1 : failed + 4] == golden
    assert "? shards-moved (missing, shadow)" in "\n".join(lines[failed:])
    assert lines[-1] == golden


def test_override_is_shown_with_its_approver_and_proof(golden) -> None:
    """The text and Markdown reports show what was accepted, by whom, why, and how that identity was verified."""
    for text in (decision_text(OPEN), decision_markdown(OPEN)):
        assert "up to 9s" in text
        assert text == golden
    assert decision_text(OPEN) == golden


def test_json_fits_its_schema() -> None:
    """Open and blocked decisions match the published schema, which rejects another version number."""
    schema = decision_schema()
    Draft202012Validator.check_schema(schema)
    for decision in (BLOCKED, OPEN):
        data = json.loads(decision_json(decision))
        assert list(Draft202012Validator(schema).iter_errors(data)) == []
        assert data["open"] is decision.open
    assert list(Draft202012Validator(schema).iter_errors({**data, "schema": 2}))


def test_junit_reports_failures_and_missing_evidence() -> None:
    """A failed scenario is a JUnit failure and missing evidence is an error. Shadow requirements get no test case."""
    root = ET.fromstring(decision_junit(BLOCKED))
    cases = {case.get("name"): case for case in root.iter("testcase")}
    assert set(cases) == {"decision", "leader-killed", "leader-paused"}
    assert cases["leader-killed"].find("failure") is not None
    assert cases["decision"].find("failure") is not None
    assert (root.get("tests"), root.get("failures"), root.get("errors")) == ("3", "2", "0")
    missing = ET.fromstring(decision_junit(make_decision(make_history())))
    assert (missing.get("failures"), missing.get("errors")) == ("0", "2")
    assert ET.fromstring(decision_junit(OPEN)).get("failures") == "0"


@given(decisions())
def test_no_text_breaks_a_format(decision: Decision) -> None:
    """For any text, the XML parses and is red unless open, the Markdown stays one table, and no escape sequence is printed."""
    root = ET.fromstring(decision_junit(decision))
    red = int(root.get("failures", "0")) + int(root.get("errors", "0"))
    assert (red == 0) == decision.open
    assert not list(root.iter("skipped"))
    text = decision_text(decision)
    assert "\x1b" not in text
    assert text.startswith(("OPEN", "BLOCKED"))
    page = decision_markdown(decision)
    assert "<script" not in re.sub(r"(`+)[^`](?:.*?[^`])?\1(?!`)", "", page), "outside of code, where it would be one"
    rows = [line for line in page.splitlines() if line.startswith("|")]
    assert len(rows) == 2 + len(decision.items)


def test_markdown_keeps_its_budget() -> None:
    """Ten thousand scenarios fit a step summary's megabyte. Blocking items come first, and the omission is noted."""
    item = structs.replace(BLOCKED.items[0], sentence="é|" * 400)
    good = structs.replace(item, code="passed")
    many = structs.replace(BLOCKED, items=(*(good for _ in range(9_000)), *(item for _ in range(1_000))))
    for budget in (MIN_BUDGET, 100_000, 1_000_000):
        page = decision_markdown(many, budget=budget)
        assert len(page.encode()) <= budget
        assert "omitted to fit the size limit" in page
        assert "✗" in page.splitlines()[7]
    with pytest.raises(ValueError, match="too small"):
        decision_markdown(many, budget=100)


def test_flaky_pass_is_shown_in_an_open_decision() -> None:
    """The report marks a flaky pass even if the gate is open."""
    flaky = structs.replace(make_result("pass", runs=(make_run("pass"), make_run("fail", 2))), flaky=True)
    assert "flaky" in decision_text(make_decision(make_history(flaky)))


def test_first_bad_and_last_good_ignore_later_builds() -> None:
    """For the second of four commits, the report ignores the later pass and the later failure."""
    nights = [
        make_result(verdict, hours=hours, commit=commit)
        for verdict, hours, commit in (("fail", 1, "m4"), ("pass", 25, "m3"), ("fail", 49, "m2"), ("pass", 73, "m1"))
    ]
    text = decision_text(make_decision(make_history(*nights), subject=Subject(pairs={"commit": "m2"})))
    assert re.findall(r"(since|last good)\W.* commit (\w+) ", text) == [("since", "m2"), ("last good", "m1")]
    assert not re.search("m[34]", text)


def test_an_inconclusive_result_is_explained_by_its_objective() -> None:
    """The scenario's own sentence only repeats the verdict."""
    result = make_result("inconclusive")
    (item,) = make_decision(make_history(result)).items
    assert item.sentence.endswith(result.runs[0].objectives[0].sentence)


@pytest.mark.parametrize(
    ("between", "first_bad"),
    [
        ([("inconclusive", "m1")], "m3"),
        ([("invalid", "m1"), ("inconclusive", "m1")], "m3"),
        ([("inconclusive", "m2"), ("inconclusive", "m1")], "m2"),
    ],
)
def test_an_undecided_run_of_the_good_commit_does_not_begin_a_streak(between, first_bad) -> None:
    """Such a run may only have been interrupted."""
    nights = (("inconclusive", "m3"), *between, ("pass", "m1"))
    results = [make_result(verdict, hours=2 + age, commit=commit) for age, (verdict, commit) in enumerate(nights)]
    (item,) = make_decision(make_history(*results), subject=Subject(pairs={"commit": "m3"})).items
    assert (item.first_bad.subject["commit"], item.last_good.subject["commit"]) == (first_bad, "m1")


@pytest.mark.parametrize("rerun", [("pass", "m1"), ("pass", "m0"), ("fail", "m2")])
def test_a_rerun_of_an_old_commit_does_not_move_first_bad(rerun) -> None:
    """The streak still begins with the first failure of m2."""
    nights = (("fail", "m3"), rerun, ("fail", "m2"), ("pass", "m1"), ("pass", "m0"))
    results = [make_result(verdict, hours=2 + age, commit=commit) for age, (verdict, commit) in enumerate(nights)]
    (item,) = make_decision(make_history(*results), subject=Subject(pairs={"commit": "m3"})).items
    assert (item.first_bad.at, item.last_good.subject["commit"]) == (results[2].at, "m1")


def test_first_bad_and_last_good_prefer_the_same_branch() -> None:
    """A release branch's pass between two failures of main is not the last good build."""
    elsewhere = {"commit": "01d", "branch": "release/1.4", "version": "1.4.1"}
    results = [
        make_result("fail", hours=2),
        make_result("pass", hours=20, subject=elsewhere),
        make_result("fail", hours=26, commit="badc0de"),
        make_result("pass", hours=50, commit="900d"),
    ]
    item = next(one for one in make_decision(make_history(*results)).items if one.scenario)
    assert item.first_bad is not None
    assert item.last_good is not None
    assert (item.first_bad.subject["commit"], item.last_good.subject["commit"]) == ("badc0de", "900d")
