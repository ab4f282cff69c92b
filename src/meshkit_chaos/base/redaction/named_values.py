"""Masks the credentials that stand beside their names in any text: JSON, YAML, ``name=value`` and ``--name value``.

The text is read once, from left to right, so the time is linear in its length.
"""

import re
import string
from collections.abc import Container, Iterable, Iterator, Mapping
from typing import Final

from meshkit_chaos.base.redaction.credentials import MASK, REFERENCE, is_literal, mask
from meshkit_chaos.base.redaction.names import (
    STEMS,
    is_credential,
    is_credential_name,
    is_number,
    is_password_name,
    is_plain,
    is_unambiguous_name,
    may_name_credential,
)

_MAX_NAME_LENGTH: Final = 128
_NAME_CHARACTERS: Final = f"{string.ascii_letters}{string.digits}_.-"
_COLOUR: Final = r"(?:\x1b\[[\d;]{0,12}m)?"
_QUOTE: Final = r"""\\{0,7}["']"""  # JSON inside JSON escapes its quotes
_NAME: Final = re.compile(
    rf"""(?<![\w.-])(?<!://)(?:
        (?P<name>[\w.-]{{1,{_MAX_NAME_LENGTH}}}+)(?P<closed>{_QUOTE})?{_COLOUR}
        (?:(?:,[ ]?|\r?\n[ ]*+)(?:{_QUOTE})?value(?:{_QUOTE})?)?  # a list of names and values, as in Kubernetes
        [ \t]?(?P<sign>=>|=(?!=)|:(?![:/]))
        | (?P<option>--[\w.-]{{1,{_MAX_NAME_LENGTH}}}+)(?=[ ][^\s-])
    )""",
    re.VERBOSE | re.ASCII,
)
_VALUE: Final = re.compile(
    rf"""(?P<space>[ \t]*+){_COLOUR}(?:
        (?:\[[ ]?|b)?(?P<quote>{_QUOTE})(?i:(?:basic|bearer|token)[ ])?(?P<quoted>(?:(?!(?<!\\)(?P=quote)).)*+)
        | [|>][-+]?\r?\n(?P<indent>[ ]++)(?P<block>.*+(?:\n(?P=indent).*+)*+)
        | (?![{{]|\[(?!secret))(?i:(?:basic|bearer|token)[ ])?
          (?P<bare>(?:{MASK.pattern}|{REFERENCE.pattern}|[^\s"'\\\x1b&;,]|[&;,](?![\s"'\\]|$|[\w.-]{{1,128}}+[=:]))++)
    )""",
    re.VERBOSE,
)
_REST_OF_LINE: Final = re.compile(r"[^\r\n]*+")
_MORE_WORDS: Final = re.compile(r"[.,]? +[^\s#}\]]")
_LINE_START: Final = re.compile(r"(?:\A|\n)[ ]*(?:- )?\Z")
_MAX_INDENT: Final = 80
_MAX_REREAD_LENGTH: Final = 80


def mask_named_values(text: str, names: Mapping[str, bool], *, subjects: Container[str] = ()) -> str:
    """Mask each value whose name marks a credential. ``names`` overrides whether a name does.

    ``subjects`` are names that introduce a message, as in ``rotate-secret: the run failed``.
    """
    parts, copied, position = list[str](), 0, 0
    for named in _find_names(text, (*STEMS, *names)):
        name = (named["name"] or named["option"]).lstrip("-")
        if named.start() < position or not names.get(name, may_name_credential(name)):
            continue
        is_subject = name in subjects and named["sign"] == ":" and not named["closed"]
        if is_subject or (found := _VALUE.match(text, named.end())) is None:
            continue
        start, end = _value_span(name, named, found)
        value, position = text[start:end], end
        if is_literal(MASK.sub("", value)) and (name in names or _is_named_credential(name, value, named, found)):
            is_json_number = found["bare"] and named["closed"] and is_number(value)
            parts += (text[copied:start], f"{named['closed']}{mask()}{named['closed']}" if is_json_number else mask())
            copied = end
        elif len(value) <= _MAX_REREAD_LENGTH:  # a harmless value may hold another name
            position = start
    return "".join((*parts, text[copied:]))


def _find_names(text: str, stems: Iterable[str]) -> Iterator[re.Match[str]]:
    """Yield the names that contain one of the stems, and that a value may follow."""
    lowered, checked = text.encode("ascii", "replace").lower(), 0  # every character keeps its position
    for stem in re.finditer(b"|".join(re.escape(stem.encode("ascii", "replace").lower()) for stem in stems), lowered):
        if stem.start() >= checked:
            first = max(0, stem.start() - _MAX_NAME_LENGTH)
            start = first + len(text[first : stem.start()].rstrip(_NAME_CHARACTERS))
            if named := _NAME.match(text, start):
                checked = named.end()
                yield named


def _value_span(name: str, named: re.Match[str], found: re.Match[str]) -> tuple[int, int]:
    if not (bare := found["bare"]):
        return found.span("block" if found["quote"] is None else "quoted")
    start, text = found.start("bare"), found.string
    if _is_yaml_line(name, named, found) and (rest := _REST_OF_LINE.match(text, start)):
        return start, rest.end()
    last_mask = max((match.end() for pattern in (MASK, REFERENCE) for match in pattern.finditer(bare)), default=0)
    return start, start + max(last_mask, len(bare.rstrip(")]}")))


def _is_yaml_line(name: str, named: re.Match[str], found: re.Match[str]) -> bool:
    """Return whether a line consists of a password's name and its value, which may then have spaces."""
    if named["sign"] != ":" or named["closed"] or not found["space"] or not is_credential_name(name):
        return False
    before = named.string[max(0, named.start() - _MAX_INDENT) : named.start()]
    return is_password_name(name) and _LINE_START.search(before) is not None


def _is_named_credential(name: str, value: str, named: re.Match[str], found: re.Match[str]) -> bool:
    """Return whether a value is a credential, rather than a counter, a part of an address or the rest of a sentence."""
    if not is_credential(name, value) or (is_number(value) and not is_password_name(name)):
        return False
    if not found["bare"] or named["closed"] or named["sign"] in {"=", "=>"} or _is_yaml_line(name, named, found):
        return True
    if named["option"]:
        return is_credential_name(name) or not is_plain(value)
    if not found["space"]:  # Go prints a struct as {Password:…}, but auth:8080/login is an address
        return is_unambiguous_name(name) and is_credential_name(name)
    more = _MORE_WORDS.match(found.string, found.end())
    is_sentence = more and not _NAME.match(found.string, more.end() - 1)
    return not (is_plain(value.rstrip(":.")) and is_sentence)
