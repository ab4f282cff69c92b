"""Masks the credentials that stand beside their names in any text, whatever its format.

A name is followed by punctuation that links it to a value, or to a group in brackets or indented lines. A value in a group is
judged by the group's name and its own together. The text is read from left to right, so the time is linear in its length.
"""

import re
import string
from collections.abc import Container, Iterable, Iterator, Mapping
from typing import Final

from meshkit_chaos.base.redaction.credentials import MASK, REFERENCE, is_literal, mask
from meshkit_chaos.base.redaction.names import (
    STEMS,
    is_counter,
    is_credential,
    is_credential_name,
    is_identifier,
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
_SCHEME: Final = r"(?i:(?:basic|bearer|token)[ ])?"
_STRING: Final = rf"b?(?P<quote>{_QUOTE}){_SCHEME}(?P<quoted>(?:(?!(?<!\\)(?P=quote)).)*+)(?P=quote)?"
_MASKED: Final = rf"(?-x:{MASK.pattern}|{REFERENCE.pattern})"
_WRAPPER: Final = rf"(?:[A-Za-z:.]{{0,40}}+[(\[{{]|[A-Z][A-Za-z]{{1,40}}+[ ]\{{(?=\s)){{1,4}}(?=\s|(?:\w+=|b)?{_QUOTE})"
"""The start of a typed value, such as ``Some("…")`` or ``Secret { inner: "…" }``."""
_NAME: Final = re.compile(
    rf"""(?<![\w.-])(?<!://)(?<!</)(?P<name>[\w.-]{{1,{_MAX_NAME_LENGTH}}}+)(?P<closed>{_QUOTE})?{_COLOUR}\]?
    (?P<field>(?:</\w+>)?[\s,<]{{1,80}}+(?:{_QUOTE})?(?i:value)(?:{_QUOTE})?)?  # the name and the value are separate fields
    (?:
        [ \t]{{0,80}}+(?P<sign>=>|=(?!=)|:(?![:/]))
        | (?P<element>(?:[ ][\w:]+="[^"<]*"){{0,8}}+>)(?=\s*+(?:<!\[CDATA\[[^<]*+|[^<>]*+)</)
        | (?(closed)(?P<item>,)(?=\s*+{_COLOUR}b?{_QUOTE}[^-])|(?P<word>)(?=[ ][^\s-]))
    )""",
    re.VERBOSE | re.ASCII,
)
_VALUE: Final = re.compile(
    rf"""(?P<space>\s*+(?={_COLOUR}(?:[\[{{]\s|\[?b?{_QUOTE}[^"'\n]*+(?!["']:)))|[ \t]*+){_COLOUR}(?:
        {_STRING}
        | [|>][-+]?\r?\n(?P<indent>[ ]++)(?P<block>.*+(?:\n(?P=indent).*+)*+)
        | (?P<group>(?!{_MASKED})[\[{{]|{_WRAPPER})
        | (?P<lines>(?=\r?\n))
        | {_SCHEME}
          (?P<bare>(?:{_MASKED}|[^\s"'\\\x1b&;,]|[&;,](?![\s"'\\]|$|[\w.-]{{1,128}}+[=:]))++)
    )""",
    re.VERBOSE,
)
_ELEMENT_TEXT: Final = re.compile(r"\s*+(?:<!\[CDATA\[)?(?P<text>(?:(?!\]\]>)[^<])*+)")
_GROUP_PART: Final = re.compile(
    rf"""\n(?P<indent>[ \t]*+)(?![\r\n]) | \x1b\[[\d;]*+m | -[ ] | => | {_SCHEME}{_MASKED}
    | (?P<open>{_WRAPPER}|[(\[{{]) | (?P<close>[)\]}}])
    | (?:{_QUOTE})?(?P<key>[\w.-]{{1,{_MAX_NAME_LENGTH}}}+)(?:{_QUOTE}[ ]?(?::|=>)|:(?=\s)|[ ]=>?|=(?={_QUOTE}))
    | {_STRING} | {_SCHEME}(?P<bare>[^\s"'\\\x1b,()\[\]{{}}]++)""",
    re.VERBOSE,
)
_GROUP_END: Final = re.compile(r"""[\s"'\\\x1b,;&<)\]}]|\Z""")
_REST_OF_LINE: Final = re.compile(r"[^\r\n]*+")
_MORE_WORDS: Final = re.compile(r"[.,]? +[^\s#}\]]")
_INDENT: Final = re.compile(r"[ \t]*(?:- )?")
_MAX_INDENT: Final = 80
_MAX_REREAD_LENGTH: Final = 80

type _Replacement = tuple[int, int, str]


def mask_named_values(text: str, names: Mapping[str, bool], *, subjects: Container[str] = ()) -> str:
    """Mask each value whose name marks a credential. ``names`` overrides whether a name does.

    ``subjects`` are names that introduce a message, as in ``rotate-secret: the run failed``.
    """
    parts, copied = list[str](), 0
    for start, end, replacement in sorted(_find_credentials(text, names, subjects)):
        if start >= copied:
            parts += (text[copied:start], replacement)
        copied = max(copied, end)
    return "".join((*parts, text[copied:]))


def _find_credentials(text: str, names: Mapping[str, bool], subjects: Container[str]) -> Iterator[_Replacement]:
    position = group_end = 0
    for named in _find_names(text, (*STEMS, *names)):
        name = named["name"].lstrip("-")
        if named.start() < position or not names.get(name, may_name_credential(name)) or not _is_linked(named):
            continue
        is_subject = name in subjects and named["sign"] == ":" and not named["closed"]
        if is_subject or not (found := (_ELEMENT_TEXT if named["element"] else _VALUE).match(text, named.end())):
            continue
        if found.lastgroup in {"group", "lines"}:
            if named.start() >= group_end and (found["group"] or _starts_line(named)):
                replacements, group_end = _read_group(name, named, found, names)
                yield from replacements
            continue
        start, end = _value_span(name, named, found)
        value, position = text[start:end], end
        if is_literal(MASK.sub("", value)) and (name in names or _is_named_credential(name, value, named, found)):
            yield start, end, _mask_for(value, named, found)
        elif len(value) <= _MAX_REREAD_LENGTH:  # a harmless value may hold another name
            position = start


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


def _is_linked(named: re.Match[str]) -> bool:
    """Return whether a value belongs to a name. A space links only an option to its value, and ``>`` only an element."""
    if named["element"]:
        return bool(named["field"]) or named.string.endswith(("<", ":"), 0, named.start())
    return named["word"] is None or named["name"].startswith("--")


def _line_before(named: re.Match[str]) -> str:
    return named.string[max(0, named.start() - _MAX_INDENT) : named.start()].rpartition("\n")[2]


def _starts_line(named: re.Match[str]) -> bool:
    return _INDENT.fullmatch(_line_before(named).rstrip("\"'")) is not None


def _mask_for(value: str, named: re.Match[str], found: re.Match[str]) -> str:
    """Return the mask for a value. A number in JSON becomes a string, so that the JSON stays valid."""
    quote = (named["closed"] or "") if found.lastgroup == "bare" and is_number(value) else ""
    return f"{quote}{mask()}{quote}"


def _read_group(
    name: str, named: re.Match[str], found: re.Match[str], names: Mapping[str, bool]
) -> tuple[list[_Replacement], int]:
    """Return the credentials in a group, and the position of its closing bracket or of the first line that is not inside it."""
    text, before = named.string, _line_before(named)
    indent = len(before) - len(before.lstrip(" \t").removeprefix("- "))
    replacements, key, depth = list[_Replacement](), "", 0
    for part in _GROUP_PART.finditer(text, found.start(found.lastgroup or 0)):
        if part["indent"] is not None:
            is_item = text.startswith('"' if found["group"] else "- ", part.end())  # items need no indentation
            if len(part["indent"]) + is_item <= indent:
                return replacements, part.start()
        depth += sum(map((part["open"] or "").count, "([{")) - bool(part["close"])
        key = "" if part["close"] else part["key"] or key
        if value := part["quoted"] or part["bare"]:
            path = f"{name}.{key}" if key else name
            is_secret = name in names or (is_credential(path, value) and not is_counter(path, value))
            if names.get(key, is_secret) and is_literal(MASK.sub("", value)):
                replacements.append((*part.span("quoted" if part["quoted"] else "bare"), _mask_for(value, named, part)))
        if found["group"] and depth <= 0 and _GROUP_END.match(text, part.end()):
            return replacements, part.end()
    return replacements, len(text)


def _value_span(name: str, named: re.Match[str], found: re.Match[str]) -> tuple[int, int]:
    if named["element"]:
        return found.start("text"), found.start("text") + len(found["text"].rstrip())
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
    return is_password_name(name) and _starts_line(named)


def _is_named_credential(name: str, value: str, named: re.Match[str], found: re.Match[str]) -> bool:
    """Return whether a value is a credential, rather than a counter, a part of an address or the rest of a sentence."""
    if not is_credential(name, value) or is_counter(name, value) or is_identifier(_line_before(named) + name, value):
        return False
    if named["item"] and not named["name"].startswith(
        "-"
    ):  # a pair, rather than a list of names or the next field of an object
        after = found.string[found.end() : found.end() + 1]
        return after != ":" and not (after == "," and is_plain(value))
    if named["element"] or not found["bare"] or named["closed"] or named["sign"] in {"=", "=>"}:
        return True
    if _is_yaml_line(name, named, found):
        return True
    if named["word"] is not None:
        return is_credential_name(name) or not is_plain(value)
    if not found["space"]:  # Go prints a struct as {Password:…}, but auth:8080/login is an address
        return is_unambiguous_name(name) and is_credential_name(name)
    more = _MORE_WORDS.match(found.string, found.end())
    is_sentence = more and not ((following := _NAME.match(found.string, more.end() - 1)) and _is_linked(following))
    return not (is_plain(value.rstrip(":.")) and is_sentence)
