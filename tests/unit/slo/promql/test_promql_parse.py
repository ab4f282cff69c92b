"""Tests parsing queries: their structure, and the errors for invalid or unsupported syntax."""

import threading

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from meshkit_chaos.slo.promql import PromQLError, Query, UnsupportedPromQL, parse
from meshkit_chaos.slo.promql.syntax_tree import Aggregation, Binary, Matching

SECOND = 10**9


def test_a_query_knows_its_selectors() -> None:
    """A parsed query exposes its metric names, and the name, matchers, range and offset of each selector."""
    query = parse('sum(rate(sent{a="1",b!~"x.*"}[5m] offset 1m)) / scalar(up offset 30s)')
    sent, up = query.selectors
    assert (sent.metric, sent.range_ns, sent.offset_ns) == ("sent", 300 * SECOND, 60 * SECOND)
    assert [str(matcher) for matcher in sent.matchers] == ['a="1"', 'b!~"x.*"']
    assert (up.metric, up.range_ns, up.offset_ns) == ("up", None, 30 * SECOND)
    assert query.metric_names == ("sent", "up")
    assert query.kind == "vector"


def test_equal_texts_give_equal_queries() -> None:
    """Parsed queries are hashable values that compare equal."""
    text = 'x{a=~"b|c"} == bool 1'
    assert parse(text) == parse(text)
    assert hash(parse(text)) == hash(parse(text))


def test_the_name_may_be_a_matcher() -> None:
    """``{__name__="x"}`` names the metric, but a regular expression over names does not."""
    assert parse('{__name__="x",a="b"}').metric_names == ("x",)
    assert parse('{__name__=~"x|y"}').metric_names == ()
    assert parse("x").plain_selector is not None
    assert parse("x + 1").plain_selector is None


def test_raw_strings_and_comments() -> None:
    """Backslashes in a raw string are literal, and comment signs and brackets inside strings are not syntax."""
    assert parse(r"x{a=~`\d+`}").selectors[0].matchers[0].value == r"\d+"
    assert parse('x{a=`q"t`}').selectors[0].matchers[0].value == 'q"t'
    assert parse('x{a="(((#"} # ((( `').selectors[0].matchers[0].value == "(((#"


def test_precedence_is_that_of_prometheus() -> None:
    """``^`` is right-associative, so ``2 ^ 3 ^ 2`` parses as ``2 ^ (3 ^ 2)``."""
    root = parse("2 ^ 3 ^ 2").root
    assert isinstance(root, Binary)
    assert isinstance(root.right, Binary)


def test_matching_is_read() -> None:
    """``on``, ``ignoring``, ``group_left`` and ``group_right`` appear in the syntax tree."""
    root = parse("x * on (a) group_left (b) y").root
    assert isinstance(root, Binary)
    assert root.matching == Matching("many-to-one", True, ("a",), ("b",))
    root = parse("x - ignoring (a) group_right () y").root
    assert isinstance(root, Binary)
    assert root.matching == Matching("one-to-many", False, ("a",), ())


def test_aggregation_without_a_clause_is_by_nothing() -> None:
    """``sum(x)`` and ``sum by () (x)`` parse to the same tree."""
    root = parse("sum(x)").root
    assert isinstance(root, Aggregation)
    assert root == parse("sum by () (x)").root
    assert root != parse("sum without () (x)").root


@pytest.mark.parametrize(
    ("text", "construct"),
    [
        ("x @ 3", "@ modifier"),
        ("rate(x[5m] @ end())", "@ modifier"),
        ("max_over_time(x[5m:1m] @ start())", "@ modifier"),
        ("x atan2 y", "operator atan2"),
        ("limitk(1, x)", "aggregation limitk()"),
        ("holt_winters(x[5m], 0.1, 0.2)", "function holt_winters()"),
        ("histogram_fraction(0, 1, x)", "function histogram_fraction()"),
        ("sort_by_label(x, 'a')", "function sort_by_label()"),
        ("cos(x)", "function cos()"),
        ("pi()", "function pi()"),
        ("x offset -5s", "a negative offset"),
        ("max_over_time(x[5m:1m] offset -1ms)", "a negative offset"),
        ("info(x)", "function info()"),
        ('x{a="b" or c="d"}', "'or' between matchers"),
        ("x + fill(0) y", "modifier fill()"),
        (r'x{a="\xff"}', "byte escape"),
    ],
)
def test_unsupported_construct_is_rejected_by_name(text: str, construct: str) -> None:
    """The message names the construct and says what to use instead."""
    with pytest.raises(UnsupportedPromQL, match="is not supported; ") as refused:
        parse(text)
    assert construct in str(refused.value)


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("", "no expression"),
        ("sum(x", "unclosed left parenthesis"),
        ("x{", "unexpected end of input"),
        ("rate(x)", "add a range"),
        ("rte(x[5m])", r"did you mean rate\(\)"),
        ("x[5m]", "range of samples"),
        ("'text'", "a string"),
        ("1 == 1", "BOOL"),
        ("1 and 2", "set operator"),
        ("{}", "at least one non-empty matcher"),
        ("x + on (a) 3", "vector matching only allowed"),
        ("x * on (a) group_left (a) y", "must not occur in ON and GROUP"),
        ('x{a=~"(?=b)"}', "lookaround"),
        (r'x{a=~"(b)\\1"}', "backreference"),
        ('label_replace(x, "a", "b", "c", "(?!d)")', "lookaround"),
        ('label_replace(x, "a-b", "b", "c", "d")', "label name"),
        ('label_join(x, "a-b", "", "c")', "writes to 'a-b', expected a label name"),
        ('label_join(x, "a", "", "b", "c-d")', "reads 'c-d', expected a label name"),
        ("max_over_time(max_over_time(x[1h:1s])[1h:1s])", "steps"),
    ],
)
def test_syntax_errors_are_explained(text: str, said: str) -> None:
    """A syntax error states what was found or what was expected."""
    with pytest.raises(PromQLError, match=said):
        parse(text)


@pytest.mark.parametrize(
    "text",
    [
        "x" * 20_000,
        "(" * 9000,
        "(" * 3000 + "x" + ")" * 3000,
        "-" * 9000 + "x",
        "^".join(["x"] * 4000),
        " unless ".join(["x"] * 1000),
        "[" * 5000,
        'x{a=~"' + "(" * 3000 + '"}',
        'x{a=~"((((b{1000}){1000}){1000}){1000})"}',
    ],
)
def test_hostile_text_is_an_error(text: str) -> None:
    """Very long or deeply nested text is rejected before it can exhaust the parser's native stack."""
    with pytest.raises(PromQLError):
        parse(text)


def test_the_deepest_text_parses_on_a_small_stack() -> None:
    """The deepest allowed query parses in a thread with a 1 MB stack."""
    done: list[Query] = []
    before = threading.stack_size(1024 * 1024)
    try:
        with pytest.raises(PromQLError, match="more than 100 operators"):
            parse("+".join(["x"] * 102))
        thread = threading.Thread(target=lambda: done.append(parse("^".join(["x"] * 100) + "^" + "abs(" * 40 + "x" + ")" * 40)))
        thread.start()
        thread.join()
    finally:
        threading.stack_size(before)
    assert len(done) == 1


@settings(deadline=None)
@given(st.text(max_size=60) | st.text(alphabet="x()[]{}\"'`\\=~!<>+-*/%^@#:,.0159msbyonraute \n", max_size=60))
def test_any_text_is_a_query_or_an_error(text: str) -> None:
    """No text makes the parser raise anything but PromQLError."""
    try:
        query = parse(text)
    except PromQLError:
        return
    assert query.kind in {"scalar", "vector"}
