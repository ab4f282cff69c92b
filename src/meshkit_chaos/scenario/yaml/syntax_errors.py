"""Report why a file is not valid YAML: its size, its encoding, or the real cause of a parser error.

The parser often stops a line after the mistake, and describes its own state. Common causes are recognised here: invisible
white space, a pasted Markdown fence, and special characters without quotes.
"""

import codecs
import re
import unicodedata
from typing import Final

import yaml

from meshkit_chaos.base.encodings import as_utf8
from meshkit_chaos.base.errors import Problem
from meshkit_chaos.scenario.yaml.scalars import ACCIDENTAL_COMMENT

# Decoding of a YAML file's bytes into text, without the byte order mark.
#
# It rejects files over 2 MB, invalid Unicode, and characters that editors do not show faithfully: control characters, unusual
# line breaks and direction overrides.

MAX_FILE_BYTES: Final = 2_000_000
_FORBIDDEN_CHARACTER: Final = re.compile(
    "[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f\u2028\u2029\u202a-\u202e\u2066-\u2069\ufffe\uffff]|\r(?!\n)|(?<!^)\ufeff"
)


def decode_yaml_text(data: bytes, *, path: str) -> str | Problem:
    """Decode a YAML file, or return its first encoding or size problem, after which nothing can be trusted."""
    if len(data) > MAX_FILE_BYTES:
        line, column = _position_after(data[:MAX_FILE_BYTES].decode("utf-8", "replace"))
        message = f"the file is larger than the limit of {MAX_FILE_BYTES:,} bytes"
        hint = "split the scenarios over several files"
        return Problem(path=path, line=line, column=column, rule="MC004", message=message, hint=hint)
    data = as_utf8(data)
    try:
        text = data.decode("utf-8")
    except UnicodeDecodeError as error:
        line, column = _position_after(data[: error.start].decode("utf-8"))
        message = f"byte 0x{data[error.start]:02x} is not UTF-8"
        utf16 = data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
        hint = "save the file as UTF-8" + ("; it starts like UTF-16, but is cut off or damaged" if utf16 else "")
        return Problem(path=path, line=line, column=column, rule="MC005", message=message, hint=hint)
    found = _FORBIDDEN_CHARACTER.search(text)
    if found is None:
        return text.removeprefix("\ufeff")
    line, column = _position_after(text[: found.start()].removeprefix("\ufeff"))
    message = f"the character U+{ord(found[0]):04X} is not allowed"
    hint = "delete it; inside double quotes it can be written as an escape such as \\u2028"
    return Problem(path=path, line=line, column=column, rule="MC005", message=message, hint=hint)


def _position_after(before: str) -> tuple[int, int]:
    """Return the line and column (from 1) of the character that follows the text ``before``."""
    return before.count("\n") + 1, len(before) - before.rfind("\n")


Loader: Final = getattr(yaml, "CSafeLoader", yaml.SafeLoader)
_UNUSUAL_SPACES: Final = "\t\u00a0\u2000-\u200b\u202f\u205f\u3000"
_SPACE_AS_SYNTAX: Final = re.compile(rf"(?:^|(?<=[-:,\]}}\"'])) *+([{_UNUSUAL_SPACES}][ {_UNUSUAL_SPACES}]*+)", re.MULTILINE)
_SPACE_IN_KEY: Final = re.compile(rf"(?:^|(?<=^-)|(?<=:))[{_UNUSUAL_SPACES}]")
_FENCE: Final = re.compile(r"^ *(```|~~~)\w* *\r?$", re.MULTILINE)
_UNQUOTED_VALUE: Final = re.compile(r"[^,\]}\r\n]*?(?= #|[,\]}\r\n]|$)")
_MAX_REPAIRS: Final = 5
_HINTS: Final = (
    ("mapping values are not allowed", "check the indentation, and quote any string that contains ': '"),
    ("did not find expected comment or line break", 'quote a string that starts with > or |, such as ">= 1"'),
    ("cannot start any token", 'quote a string that starts with a special character, such as "> 0"'),
    ("',' or '}'", 'inside { }, quote a string that contains {, }, [, ] or a comma: url: "http://${member.host}/"'),
    ("',' or ']'", "inside [ ], quote a string that contains {, }, [, ] or a comma"),
    ("did not find expected '-' indicator", "start all items of a list in the same column"),
    ("did not find expected key", "start all keys of a mapping in the same column, and quote strings that contain quotes"),
    ("could not find expected ':'", "write each entry as `key: value`, with a space after the colon"),
    ("unknown escape character", "inside double quotes, write a backslash as \\\\, or use single quotes"),
    ("while scanning a quoted scalar", "add the missing closing quote"),
)


def syntax_problem(error: yaml.YAMLError, *, text: str, path: str) -> Problem:
    """Convert a YAML syntax error into a problem with its most likely cause, position and hint."""
    index = _error_offset(error, text)
    index, message, hint = (
        _diagnose_unusual_space(text, index)
        or _diagnose_code_fence(text, index)
        or _diagnose_reserved_character(error, text)
        or _describe_parser_error(error, text)
    )
    line, column = text.count("\n", 0, index) + 1, index - text.rfind("\n", 0, index)
    return Problem(path=path, line=line, column=column, rule="MC001", message=f"invalid YAML: {message}", hint=hint)


def diagnose_space_in_key(key: str) -> tuple[str, str] | None:
    """Return a message and a hint if a YAML key contains an unusual space where the syntax needs an ordinary one.

    Such a character makes the key swallow its indentation, list dash or value. Returns None otherwise.
    """
    found = _SPACE_IN_KEY.search(key)
    return _describe_space(found[0]) if found else None


def _describe_space(character: str) -> tuple[str, str]:
    """Return the message and hint for a tab or unusual space character where YAML needs an ordinary space."""
    name = "tab" if character == "\t" else f"{unicodedata.name(character).lower()} (U+{ord(character):04X})"
    origin = "" if character == "\t" else "; text copied from a web page often contains such characters"
    return f"found a {name} where YAML needs an ordinary space", f"replace each {name} with a space{origin}"


def _error_offset(error: yaml.YAMLError, text: str, mark_name: str = "problem_mark") -> int:
    mark = getattr(error, mark_name, None) or getattr(error, "context_mark", None)
    return min(mark.index, len(text)) if mark is not None else 0


def _diagnose_unusual_space(text: str, index: int) -> tuple[int, str, str] | None:
    """Return the offset, message and hint if unusual white space caused the syntax error at ``index``.

    White space is blamed only if replacing it lets the parser get further, because it is harmless inside a value.
    """
    end = text.find("\n", index)
    candidates = list(_SPACE_AS_SYNTAX.finditer(text, 0, len(text) if end < 0 else end))[-_MAX_REPAIRS:]
    for first in reversed(range(len(candidates))):
        repaired = text
        for found in candidates[first:]:
            repaired = repaired[: found.start(1)] + " " * len(found[1]) + repaired[found.end(1) :]
        found = candidates[first]
        is_tab_at_error = found[1][0] == "\t" and found.start(1) <= index < found.end(1)
        if is_tab_at_error or _parsed_length(repaired) > index:
            return found.start(1), *_describe_space(found[1][0])
    return None


def _parsed_length(text: str) -> int:
    """Return the offset of the first syntax error in YAML text, or more than its length if the text is valid."""
    try:
        for _ in yaml.parse(text, Loader=Loader):
            pass
    except yaml.YAMLError as error:
        return _error_offset(error, text)
    return len(text) + 1


def _diagnose_code_fence(text: str, index: int) -> tuple[int, str, str] | None:
    """Return the offset, message and hint if the syntax error at ``index`` is on a Markdown code fence."""
    found = _FENCE.match(text, text.rfind("\n", 0, index) + 1)
    if found is None:
        return None
    return found.start(1), "found a Markdown code fence", f"delete the lines that start with {found[1]}"


def _diagnose_reserved_character(error: yaml.YAMLError, text: str) -> tuple[int, str, str] | None:
    """Return the offset, message and hint if an unquoted value starts with a character that YAML reserves."""
    index = _error_offset(error, text, "context_mark") if "while scanning an a" in str(error) else _error_offset(error, text)
    first = text[index : index + 1]
    found = _UNQUOTED_VALUE.match(text, index)
    if not first or first not in "*&@%`" or found is None:
        return None
    value = found[0].rstrip()
    hint = f'quote it: "{value}"' if len(value) <= 60 and not set(value) & set('"\\') else "put the value in single quotes"
    return index, f"an unquoted string cannot start with {first}", hint


def _describe_parser_error(error: yaml.YAMLError, text: str) -> tuple[int, str, str]:
    """Return the offset, the parser's own message and a general hint for a YAML syntax error."""
    index = _error_offset(error, text)
    problem, context = getattr(error, "problem", None) or getattr(error, "reason", error), getattr(error, "context", None)
    message = f"{problem} ({context})" if context else str(problem)
    last_two_lines = "\n".join((text[:index] + text[index:].partition("\n")[0]).rsplit("\n", 2)[-2:])
    if "',' or" in message and ACCIDENTAL_COMMENT.search(last_two_lines):
        return index, message, "' #' starts a comment, so quote the string that contains it"
    return index, message, next((hint for sign, hint in _HINTS if sign in message), "")
