"""Tests regular expressions in matchers: RE2 syntax, whole-value matching and linear time."""

import re

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from meshkit_chaos.slo.promql.label_regex import Pattern, PatternError


@pytest.mark.parametrize(
    ("pattern", "yes", "no"),
    [
        ("node-1", "node-1", "node-10"),
        ("a|bc", "bc", "abc"),
        ("", "", "a"),
        (".*", "a\nb", None),
        ("(?-s).*", "ab", "a\nb"),
        (".+", "x", ""),
        ("a{2,3}", "aaa", "aaaa"),
        ("a{2}b{2,}", "aabbbb", "aab"),
        ("a{,2}", "a{,2}", "aa"),
        (r"\d+\.\w\s", "10.x ", "10.x\v"),
        (r"[^\d]", "x", "5"),
        ("[a-c-]+", "a-c", "d"),
        ("[]a]", "]", "b"),
        ("[[:alpha:][:digit:]]+", "a1", "a-1"),
        ("[[:^space:]]", "a", " "),
        ("(?i)abc", "aBC", "abd"),
        ("a(?i:b)c", "aBc", "aBC"),
        (r"\Aa\z", "a", "ba"),
        (r"a\bb|a\b-b", "a-b", "ab"),
        (r"\x41\x{1F600}\101", "A😀A", "AA"),
        (r"a\.b\/c\-", "a.b/c-", "axb/c-"),
        ("(?m)a$\n^b", "a\nb", "ab"),
        ("é+", "éé", "e"),
        ("(a*)*", "aaa", "b"),
        ("(?:)*", "", "a"),
    ],
)
def test_whole_values_match(pattern: str, yes: str, no: str | None) -> None:
    """A pattern must match the whole value."""
    compiled = Pattern.compile(pattern)
    assert compiled.matches(yes)
    assert no is None or not compiled.matches(no)


@pytest.mark.parametrize(
    "pattern", ["(?=a)", "(?<!a)b", r"(a)\1", "a++", "(a", "a)", "[a", "[b-a]", "*", "a{2000}", "\\", "(?x)a"]
)
def test_invalid_patterns_are_rejected(pattern: str, capfd: pytest.CaptureFixture[str]) -> None:
    """Syntax that RE2 does not support is an error, and the library itself prints nothing."""
    with pytest.raises(PatternError, match="RE2"):
        Pattern.compile(pattern)
    assert capfd.readouterr().err == ""


@pytest.mark.timeout(10)
@pytest.mark.parametrize("pattern", ["(a+)+b", "(a|a)*b", "(a|aa)+b", "(.*)(.*)(.*)(.*)(.*)x", "((a*)*)*b", "(a?){30}a{30}c"])
def test_catastrophic_patterns_are_linear(pattern: str) -> None:
    """Patterns that would take a backtracking engine years are matched immediately."""
    assert not Pattern.compile(pattern).matches("a" * 300)


def test_templates_are_filled_as_go_fills_them() -> None:
    """``$1x`` names a group called 1x; ``${1}x`` does not; ``$$`` is a dollar; an unknown group is empty."""
    pattern = Pattern.compile("(?P<word>[a-z]+)-(.*)")
    groups = pattern.groups("ab-7")
    assert groups == ("ab-7", "ab", "7")
    for template, filled in {
        "$1": "ab",
        "$1x": "",
        "${1}x": "abx",
        "$word/$2": "ab/7",
        "${word}s": "abs",
        "$9": "",
        "$$1": "$1",
        "$0": "ab-7",
        "$": "$",
        "${": "${",
        "${x-}": "${x-}",
        "a$-": "a$-",
    }.items():
        assert pattern.expand(template, groups) == filled, template


_atoms = st.sampled_from(["a", "b", ".", "[ab]", "[^a]", r"\d", r"\w", "^", "$", r"\b"])
_patterns = st.recursive(
    _atoms,
    lambda inner: st.one_of(
        st.tuples(inner, inner).map("".join),
        st.tuples(inner, inner).map(lambda pair: f"({pair[0]}|{pair[1]})"),
        inner.map(lambda body: f"(?:{body})*"),
        inner.map(lambda body: f"({body})?"),
        inner.map(lambda body: f"(?:{body})+?"),
        inner.map(lambda body: f"(?:{body}){{1,2}}"),
    ),
    max_leaves=8,
)


@settings(deadline=None)
@given(_patterns, st.text(alphabet="ab1 \n", max_size=6))
@example("(?:^)*", "")
def test_matches_agree_with_another_engine(pattern: str, value: str) -> None:
    """For syntax that both support, the result is the same as that of Python's ``re``."""
    theirs = re.compile(pattern.replace("$", r"\Z"), re.DOTALL | re.ASCII).fullmatch(value)
    assert Pattern.compile(pattern).matches(value) == (theirs is not None)


@settings(deadline=None)
@given(st.text(alphabet="ab()[]{}|*+?\\^$.:=!<>Pidx1,-", max_size=20), st.text(max_size=8))
def test_any_pattern_is_matched_or_rejected(pattern: str, value: str) -> None:
    """No pattern makes the engine raise anything but PatternError."""
    try:
        compiled = Pattern.compile(pattern)
    except PatternError:
        return
    assert compiled.matches(value) in {True, False}
