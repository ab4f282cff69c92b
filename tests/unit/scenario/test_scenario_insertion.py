"""Tests for appending to a YAML file as text: existing content stays byte for byte, and additions parse correctly."""

import pytest
import yaml
from hypothesis import given
from hypothesis import strategies as st

from meshkit_chaos.scenario.yaml.insertion import append_under_key, has_spaced_items, keys_at, quote_if_needed
from tests.support.paths import ROOT

DEMO = (ROOT / "src/meshkit_chaos/demo/chaos-scenarios.yaml").read_text("utf-8")
BLOCK = "- id: new\n  title: x\n"


def added_lines(before: str, after: str) -> list[str]:
    """Return the added lines, and assert that all original lines are still there in order."""
    rest = iter(after.splitlines())
    new: list[str] = []
    for line in before.splitlines():
        for found in rest:
            if found == line:
                break
            new.append(found)
        else:
            raise AssertionError(f"{line!r} is gone")
    return [*new, *rest]


def test_a_scenario_goes_to_the_end_of_the_demo() -> None:
    """Appending a scenario to the demo adds only that scenario, indented like its neighbours."""
    after = append_under_key(DEMO, "scenarios", "\n" + BLOCK)
    assert added_lines(DEMO, after) == ["", "  - id: new", "    title: x"]
    assert after.startswith(DEMO.rstrip("\n"))
    assert yaml.safe_load(after)["scenarios"][-1] == {"id": "new", "title": "x"}


CASES = {
    "items without indentation": ("scenarios:\n- id: a\n  b: 1\n", "scenarios:\n- id: a\n  b: 1\n- id: new\n  title: x\n"),
    "a key behind, with its comment": (
        "scenarios:\n  - id: a\n\n# about defaults\ndefaults: {owner: x}\n",
        "scenarios:\n  - id: a\n  - id: new\n    title: x\n\n# about defaults\ndefaults: {owner: x}\n",
    ),
    "no line feed at the end": ("scenarios:\n  - id: a", "scenarios:\n  - id: a\n  - id: new\n    title: x\n"),
    "blank lines at the end": ("scenarios:\n  - id: a\n\n\n", "scenarios:\n  - id: a\n  - id: new\n    title: x\n\n\n"),
    "a block text at the end": (
        "scenarios:\n  - id: a\n    d: |\n      one\n\n      two\n",
        "scenarios:\n  - id: a\n    d: |\n      one\n\n      two\n  - id: new\n    title: x\n",
    ),
    "an item in brackets": ("scenarios:\n  - {id: a}\n", "scenarios:\n  - {id: a}\n  - id: new\n    title: x\n"),
    "an end mark": ("scenarios:\n  - id: a\n...\n", "scenarios:\n  - id: a\n  - id: new\n    title: x\n...\n"),
    "a comment after the last item": (
        "scenarios:\n  - id: a  # one\n  # two\n",
        "scenarios:\n  - id: a  # one\n  # two\n  - id: new\n    title: x\n",
    ),
    "wide dashes": ("scenarios:\n    -   id: a\n", "scenarios:\n    -   id: a\n    - id: new\n      title: x\n"),
}


@pytest.mark.parametrize("case", CASES)
def test_block_is_inserted_after_the_last_item(case: str) -> None:
    """Whatever surrounds the list, the block goes after its last item and before what follows."""
    before, after = CASES[case]
    assert append_under_key(before, "scenarios", BLOCK) == after
    assert yaml.safe_load(after)["scenarios"][-1] == {"id": "new", "title": "x"}


def test_crlf_line_endings_are_preserved() -> None:
    """In a file with CRLF line endings, the new lines get them too."""
    assert append_under_key("scenarios:\r\n  - id: a\r\n", "scenarios", BLOCK).count("\r\n") == 4


FLOW_STYLE_CASES = {
    "in a line": ("scenarios: [{id: a}]\nv: 1\n", 'scenarios: [{id: a}, {"id": "new", "title": "x"}]\nv: 1\n'),
    "with a last comma": ("scenarios: [{id: a}, ]\n", 'scenarios: [{id: a}, {"id": "new", "title": "x"}, ]\n'),
    "on separate lines": (
        "scenarios: [\n    {id: a},  # one\n    {id: b}  # two\n  ]\n",
        'scenarios: [\n    {id: a},  # one\n    {id: b},\n    {"id": "new", "title": "x"}  # two\n  ]\n',
    ),
    "an empty list": ("scenarios: []  # none yet\nv: 1\n", "scenarios:  # none yet\n  - id: new\n    title: x\nv: 1\n"),
    "an empty list over lines": ("scenarios: [\n  ]\n", 'scenarios: [{"id": "new", "title": "x"}\n  ]\n'),
    "JSON": (
        '{"scenarios": [\n  {"id": "a"}\n], "v": 1}',
        '{"scenarios": [\n  {"id": "a"},\n  {"id": "new", "title": "x"}\n], "v": 1}',
    ),
    "empty JSON": ('{"v": 1, "scenarios": []}', '{"v": 1, "scenarios": [{"id": "new", "title": "x"}]}'),
    "a quoted key": ('"scenarios":\n- id: a\n', '"scenarios":\n- id: a\n- id: new\n  title: x\n'),
    "a document that begins late": (
        "# mine\n---\nscenarios:\n  - id: a\n",
        "# mine\n---\nscenarios:\n  - id: a\n  - id: new\n    title: x\n",
    ),
}


@pytest.mark.parametrize("line_end", ["\n", "\r\n"])
@pytest.mark.parametrize("mark", ["", "\ufeff"])
@pytest.mark.parametrize("case", FLOW_STYLE_CASES)
def test_list_keeps_its_style_when_appended_to(case: str, mark: str, line_end: str) -> None:
    """Flow style, JSON, quoted keys, a byte order mark and CRLF are preserved, and the item ends up in the list."""
    before, after = (mark + text.replace("\n", line_end) for text in FLOW_STYLE_CASES[case])
    assert append_under_key(before, "scenarios", BLOCK) == after
    assert yaml.safe_load(after.removeprefix("\ufeff"))["scenarios"][-1] == {"id": "new", "title": "x"}


@pytest.mark.parametrize(
    ("written", "said"),
    [
        ("scenarios: none\n", "has no 'scenarios'"),
        ("scenarios: &all\n  - id: a\nothers: *all\n", "not on separate lines"),
        ("others: &all\n  - id: a\nscenarios: *all\n", "not on separate lines"),
        ("scenarios:\n  - id: |+\n      a\n\n", "automatically"),
    ],
)
def test_list_that_cannot_be_appended_to_is_rejected(written: str, said: str) -> None:
    """Appending fails with a clear error if there is no list, or if the edit would change something else too."""
    with pytest.raises(ValueError, match=said):
        append_under_key(written, "scenarios", BLOCK)


def test_an_indicator_joins_a_mapping_in_brackets() -> None:
    """In a JSON file, the new key is written as JSON."""
    after = append_under_key('{"indicators": {"a": {"promql": "up"}}}', "indicators", "lag:\n  promql: max(lag)\n")
    assert after == '{"indicators": {"a": {"promql": "up"}, "lag": {"promql": "max(lag)"}}}'


def test_an_indicator_joins_the_mapping() -> None:
    """A key is appended to a mapping with the indentation of the others."""
    after = append_under_key(DEMO, "indicators", 'lag:\n  promql: max(lag)\n  good: "<= 1"\n')
    assert added_lines(DEMO, after) == ["  lag:", "    promql: max(lag)", '    good: "<= 1"']
    assert list(yaml.safe_load(after)["indicators"]) == ["one-leader", "writes", "lag"]


def test_keys_and_item_spacing_are_detected() -> None:
    """The helpers report a mapping's keys, and whether a list's items are separated by blank lines."""
    assert keys_at(DEMO, "indicators") == ("one-leader", "writes")
    assert "steady_state" in keys_at(DEMO, "defaults")
    assert keys_at(DEMO, "nothing", "there") == ()
    assert has_spaced_items(DEMO, "scenarios")
    assert not has_spaced_items("tests:\n  - a: 1\n  - b: 2\n", "tests")


@given(st.text(st.characters(exclude_categories=["Cc", "Cs", "Zl", "Zp"]), min_size=1, max_size=40))
def test_a_quoted_text_is_read_back(written: str) -> None:
    """Any single-line string that is quoted as needed is parsed back unchanged."""
    if "\ufeff" not in written and written.isprintable():
        assert yaml.safe_load(f"- {quote_if_needed(written)}\n") == [written]
        assert yaml.safe_load(f"a: {{b: {quote_if_needed(written)}, c: 1}}\n")["a"]["b"] == written
