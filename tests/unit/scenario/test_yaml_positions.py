"""Tests for the YAML parser: YAML 1.2 values, editor-style positions, and resistance to hostile input."""

import contextlib
import json
from io import StringIO
from typing import Any

import pytest
import yaml
from hypothesis import given
from hypothesis import strategies as st

from meshkit_chaos.scenario.yaml import parser
from meshkit_chaos.scenario.yaml.parser import YamlNode, parse_yaml
from tests.support.scenario.hostile_texts import FEW_VALUES, REFUSED_EARLY


def data_of(text: str) -> Any:
    composed = parse_yaml(text.encode(), path="x.yaml")
    assert composed.problems == ()
    assert composed.root is not None
    return composed.root.data


def problem_positions(data: bytes) -> list[str]:
    return [f"{problem.line}:{problem.column} {problem.rule}" for problem in parse_yaml(data, path="x.yaml").problems]


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("yes", "yes"), ("on", "on"), ("No", "No"), ("off", "off"), ("y", "y"),
        ("true", True), ("FALSE", False), ("'true'", "true"),
        ("010", 10), ("0o10", 8), ("0x1F", 31), ("+5", 5), ("-0", 0), ("1_000", "1_000"), ("0b1", "0b1"),
        ("1e3", 1000.0), ("1.", 1.0), (".5", 0.5), ("-1.5E-2", -0.015), ("1:30", "1:30"), ("2026-11-23", "2026-11-23"),
        ("5s", "5s"), ("=", "="), (".", "."), ("e3", "e3"), ("''", ""), ("|\n a\n b\n", "a\nb\n"),
    ],
)  # fmt: skip
def test_scalars_are_what_yaml_1_2_says(text: str, value: object) -> None:
    """A scalar resolves by the core schema of YAML 1.2, not by that of 1.1."""
    found = data_of(f"a: {text}")["a"]
    assert (found, type(found)) == (value, type(value))


def test_every_key_and_value_has_a_position() -> None:
    """Lines and columns count from 1, in characters."""
    text = "é: 😀\nlist:\n  - a\n  - {k: v}\n"
    root = parse_yaml(text.encode(), path="x").root
    assert root is not None
    assert root.keys == {"é": (1, 1), "list": (2, 1)}
    item = root.child("list")
    assert item is not None
    second = item.child(1)
    assert second is not None
    value = second.child("k")
    assert (second.line, second.column, value and value.line, value and value.column) == (4, 5, 4, 9)
    assert item.child(2) is None
    assert item.child("k") is None
    assert root.child(0) is None


def test_aliases_stand_for_what_they_name() -> None:
    """An alias has the value of its anchor."""
    assert data_of("a: &x [1, 2]\nb: *x\nc: {d: *x}") == {"a": [1, 2], "b": [1, 2], "c": {"d": [1, 2]}}


def test_a_byte_order_mark_is_no_content() -> None:
    """A UTF-8 byte order mark at the start is not part of the text and moves no column."""
    composed = parse_yaml(b"\xef\xbb\xbfa: 1\na: 2", path="x")
    assert [(problem.line, problem.column) for problem in composed.problems] == [(2, 1)]


@pytest.mark.parametrize(
    ("data", "places"),
    [
        (b"", ["1:1 MC001"]),
        (b"a: [1", ["1:6 MC001"]),
        (b"a: 1\nb: 2\na: 3\na: 4", ["3:1 MC002", "4:1 MC002"]),
        (b"a: &x [*x]", ["1:8 MC003"]),
        (b"a: *x\nb: *x", ["1:4 MC003", "2:4 MC003"]),
        (b"&a a: 1\n*a : 2", ["2:1 MC003"]),
        (b"? {a: 1}\n: 2", ["1:3 MC003"]),
        (b"a: !!str 5\nb: !x {}\n!y c: 1", ["1:4 MC003", "2:4 MC003", "3:1 MC003"]),
        (b"a: 1\n---\nb: 2\n", ["2:1 MC003"]),
        (b"a: ~\nb:\nc: [null]\nd: ''", ["1:1 MC007", "2:1 MC007", "3:5 MC007"]),
        (b"a: .inf\nb: -.INF\nc: .NaN\nd: 1e999\ne: 9223372036854775808", [f"{line}:4 MC006" for line in range(1, 6)]),
        (b"a: \xff", ["1:4 MC005"]),
        ("a: é\nb: \u0007".encode(), ["2:4 MC005"]),
        ("a: x\u202ey".encode(), ["1:5 MC005"]),
        (b"a: x\rb: y", ["1:5 MC005"]),
        (b'a: "x\\0y"', ["1:4 MC005"]),
        ("a: 1".encode("utf-16"), []),
    ],
)
def test_invalid_yaml_is_reported_with_its_position(data: bytes, places: list[str]) -> None:
    """Each construct that is invalid or not allowed in our files is reported with its own rule and position."""
    assert problem_positions(data) == places


class CountingLoader:
    """A loader that counts the events requested from it and the characters that it has consumed."""

    def __init__(self, text: str) -> None:
        self.events = 0
        self._stream = StringIO(text)
        self._loader = parser.Loader(self._stream)

    def get_event(self) -> Any:
        self.events += 1
        return self._loader.get_event()

    @property
    def taken(self) -> int:
        return self._stream.tell()


def measure_parsing(text: str) -> tuple[CountingLoader, int, list[tuple[int, int]]]:
    """Parse ``text`` and return the loader, the number of nodes built, and the positions of the problems."""
    loader, composer = CountingLoader(text), parser.TreeBuilder(path="x.yaml")
    with contextlib.suppress(yaml.YAMLError, parser._ParseAbortedError):
        composer.build_tree(loader)
    return loader, composer.node_count, [(problem.line, problem.column) for problem in composer.problems]


@pytest.mark.parametrize("name", REFUSED_EARLY)
def test_input_after_a_rejection_is_not_processed(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Doubling a hostile input costs no extra event, node or character, and it is rejected at the same position."""
    monkeypatch.setattr(parser, "MAX_NODES", 5_000)  # the same limit, reached sooner
    text = REFUSED_EARLY[name].text
    small = 300 if name == "block mappings" else 20_000
    once, nodes, places = measure_parsing(text(small))
    twice, more_nodes, more_places = measure_parsing(text(2 * small))
    assert (twice.events, more_nodes, twice.taken, more_places) == (once.events, nodes, once.taken, places)
    assert once.taken < len(text(small))


@pytest.mark.parametrize("name", FEW_VALUES)
def test_a_long_value_is_one_value(name: str) -> None:
    """A string or number of any length is parsed or rejected as a single value."""
    once, nodes, _ = measure_parsing(FEW_VALUES[name].text(2_000))
    twice, more_nodes, _ = measure_parsing(FEW_VALUES[name].text(4_000))
    assert (twice.events, more_nodes) == (once.events, nodes)
    assert once.events < 10


def test_a_document_that_is_too_large_is_not_parsed(monkeypatch: pytest.MonkeyPatch) -> None:
    """The size is checked before parsing, and the reported position is where the limit is exceeded."""
    monkeypatch.setattr(parser, "Loader", None)  # any attempt to parse would fail
    (problem,) = parse_yaml(b"a: b\n" * 400_001, path="x.yaml").problems
    assert (problem.rule, problem.line, problem.column) == ("MC004", 400_001, 1)


VALUES = st.recursive(
    st.booleans()
    | st.integers(-(2**63), 2**63 - 1)
    | st.floats(allow_nan=False, allow_infinity=False)
    | st.text(st.characters(codec="utf-8", exclude_categories=("Cc", "Cf", "Zl", "Zp", "Cs", "Cn")), max_size=20),
    lambda inner: st.lists(inner, max_size=4) | st.dictionaries(st.text("abc<", min_size=1, max_size=3), inner, max_size=4),
    max_leaves=20,
)


@given(VALUES)
def test_json_is_yaml(value: object) -> None:
    """Any JSON text parses to the same value."""
    composed = parse_yaml(json.dumps(value, ensure_ascii=False).encode(), path="x")
    assert composed.problems == ()
    assert composed.root is not None
    assert composed.root.data == value


@given(VALUES)
def test_every_position_lies_in_the_text(value: object) -> None:
    """Every node's position is inside the text and points at its first character."""
    text = json.dumps(value, ensure_ascii=False, indent=1)
    lines = text.split("\n")

    def check(node: YamlNode) -> None:
        first = lines[node.line - 1][node.column - 1]
        assert first == {dict: "{", list: "[", str: '"'}.get(type(node.data), first)
        for below in node.children.values() if isinstance(node.children, dict) else node.children or ():
            check(below)

    root = parse_yaml(text.encode(), path="x").root
    assert root is not None
    check(root)


@given(st.binary(max_size=200) | st.text("ab:-[]{}&*!|>'\"%@,#? \n\t~<.0", max_size=80).map(str.encode))
def test_any_bytes_give_a_value_or_a_positioned_problem(data: bytes) -> None:
    """Parsing never raises, and if there is no value, there is a problem with a position."""
    composed = parse_yaml(data, path="x")
    assert composed.root is not None or composed.problems
    assert all(problem.line >= 1 and problem.column >= 1 for problem in composed.problems)


@given(st.text("ab:-[]{}&*!|>'\"%@,#? \n.012~", max_size=60) | VALUES.map(json.dumps))
def test_the_parser_written_in_python_reads_the_same(text: str) -> None:
    """The pure Python parser, used when the C parser is missing, gives the same values."""
    fast = parse_yaml(text.encode(), path="x")
    slow = parser.TreeBuilder(path="x")
    try:
        root = slow.build_tree(yaml.SafeLoader(text))
    except yaml.YAMLError, parser._ParseAbortedError:
        return
    if fast.root is not None and root is not None and not fast.problems:
        assert root.data == fast.root.data
        assert slow.problems == []
