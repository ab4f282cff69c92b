"""Tests for when two written names are the same, and when they are only similar."""

import unicodedata

import pytest
from hypothesis import given
from hypothesis import strategies as st

from meshkit_chaos.scenario.owners import (
    are_similar_names,
    first_spellings,
    have_common_name,
    name_key,
    name_matches_glob,
    same_name,
)


@pytest.mark.parametrize(
    ("one", "other"),
    [
        ("Jörg Weiß", "jörg weiß"),
        ("Jörg Weiß", "Jo\N{COMBINING DIAERESIS}rg Weiß"),
        ("Jörg Weiß", "Jörg\N{NO-BREAK SPACE}Weiß"),
        ("Jörg Weiß", " Jörg \t Weiß "),
        ("Jörg Weiß", "JÖRG WEISS"),
        ("mesh-team", "Mesh-Team"),
        ("Ｍｅｓｈ", "mesh"),
        ("İrem", "irem"),
        ("ΟΔΥΣΣΕΥΣ", "οδυσσευς"),
        ("ﬁnance", "finance"),
        ("می\N{ZERO WIDTH NON-JOINER}خواهم", "میخواهم"),
        ("❤\N{VARIATION SELECTOR-16}", "❤"),
    ],
)
def test_equivalent_spellings_are_the_same_name(one: str, other: str) -> None:
    """Case, Unicode forms, kinds of whitespace and invisible characters make no difference."""
    assert same_name(one, other)
    assert not are_similar_names(one, other)


@pytest.mark.parametrize(
    ("one", "other"),
    [
        ("mesh-team", "mesh team"),
        ("mesh_team", "MeshTeam"),
        ("Jörg Weiß", "Joerg Weiss"),
        ("Jörg Weiß", "Jorg Weiss"),
        ("Jörg Weiß", "Weiß, Jörg"),
        ("José", "Jose"),
        ("IŞIK", "ışık"),
    ],
)
def test_ambiguous_spellings_are_only_similar(one: str, other: str) -> None:
    """Accents, punctuation and word order may distinguish two teams or be a typo, so such names are only similar."""
    assert not same_name(one, other)
    assert are_similar_names(one, other)
    assert are_similar_names(other, one)


@pytest.mark.parametrize(("one", "other"), [("anna", "hanna"), ("team-1", "team-2"), ("कि", "कु"), ("-", "_"), ("", "a")])
def test_different_names_are_neither_same_nor_similar(one: str, other: str) -> None:
    """Different letters, digits or vowel signs make different names."""
    assert not same_name(one, other)
    assert not are_similar_names(one, other)


@given(st.text(max_size=20), st.sampled_from(["NFC", "NFD", "NFKC", "NFKD"]))
def test_a_key_is_the_same_for_every_form(name: str, form: str) -> None:
    """A name has the same key in every Unicode normal form, and computing the key is idempotent."""
    written = unicodedata.normalize(form, name)  # type: ignore[arg-type]  # one of the four valid forms
    assert name_key(written) == name_key(name)
    assert name_key(name_key(name)) == name_key(name)


def test_sets_and_globs_ignore_spelling_differences() -> None:
    """Selection by name ignores spelling differences, and the first of several spellings is the one shown."""
    assert have_common_name(["a", "Mesh"], ["mesh"])
    assert not have_common_name(["a"], ["b"])
    assert not have_common_name([], ["b"])
    assert name_matches_glob("Jörg\N{NO-BREAK SPACE}Weiß", "jörg w*")
    assert not name_matches_glob("Jörg", "w*")
    assert first_spellings(["Mesh", "mesh", "core"]) == {"mesh": "Mesh", "core": "core"}
