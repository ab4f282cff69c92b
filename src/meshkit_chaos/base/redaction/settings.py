"""Finds and masks the credentials in scenarios, environments and plans, and restores them from the user's files.

Only the fields that are passed to other programs are searched. Names, queries and limits decide verdicts, and never change.
"""

import base64
import contextlib
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import lru_cache
from itertools import pairwise
from typing import Any, Final, cast
from urllib.parse import unquote

from msgspec import Struct, structs

from meshkit_chaos.base.redaction.credentials import (
    MASK,
    SETTING_POSITIONS,
    is_literal,
    mask,
    mask_positions,
    replace_group,
)
from meshkit_chaos.base.redaction.names import is_credential

_VARIABLE_FIELDS: Final = frozenset({"env", "vars", "variables", "headers"})
_COMMAND_FIELDS: Final = frozenset({"command", "argv", "build", "do", "undo", "identity", "binary", "configuration"})
_TEXT_FIELDS: Final = frozenset({"url", "address", "body", "send", "item", "metrics"})
_VARIABLE: Final = re.compile(r"\$\{var\.(\w+)\}")
_SCHEME: Final = re.compile(r"(?i)(basic|bearer|token) +(\S+)")
_MAX_NESTING: Final = 8


class CredentialFinder:
    """Masks the credentials in settings, and collects them.

    ``names`` overrides whether a name marks a credential. ``redact`` removes credentials that were found elsewhere. ``found``
    maps each value to its name, and ``variables`` has each NAME whose ``${var.NAME}`` is in the position of a credential.
    """

    def __init__(self, names: Mapping[str, bool], redact: Callable[[str], str] = str) -> None:
        self._names, self._redact = names, redact
        self.found: dict[str, str] = {}
        self.variables: set[str] = set()

    def is_credential(self, name: str, value: str) -> bool:
        return self._names.get(name, self._names.get(name.lstrip("-"), is_credential(name, value)))

    def settings[T](self, value: T, field: str = "") -> T:
        """Return nested structs or plain data with their credentials masked."""
        result: Any = value
        match value:
            case Struct():
                fields = {name: self.settings(item, name) for name, item in structs.asdict(value).items()}
                result = structs.replace(value, **fields)
            case dict() if field in _VARIABLE_FIELDS:
                result = {name: self.variable(name, item) if isinstance(item, str) else item for name, item in value.items()}
            case dict():
                result = {name: self.settings(item, "body" if field == "files" else name) for name, item in value.items()}
            case tuple() | list() if field in _COMMAND_FIELDS and all(isinstance(word, str) for word in value):
                result = type(value)(self.command(value))
            case tuple() | list():
                items = [self.settings(item) for item in value]
                result = value if items == list(value) else type(value)(items)
            case str() if field in _TEXT_FIELDS:
                result = self.text(value)
            case _:
                pass
        return cast(T, result)

    def variable(self, name: str, value: str) -> str:
        """Return the value of a variable or header with its credentials masked."""
        if (name in self.variables and name not in self._names) or self.is_credential(name, value):
            value = self._take(value, name)
        return value if self._names.get(name) is False else self.text(value)

    def command(self, words: Sequence[str]) -> Iterator[str]:
        """Yield the words of a command with their credentials masked. The program is kept."""
        yield from words[:1]
        for before, word in pairwise(words):
            is_value = re.fullmatch(r"--?[\w.-]+", before) and not word.startswith("-") and self.is_credential(before, word)
            if before in {"--user", "-u"} and ":" in word:
                user, _, password = word.partition(":")
                yield f"{user}:{self._take(password)}"
                continue
            yield self.text(self._take(word, before.lstrip("-")) if is_value else word)

    def text(self, text: str) -> str:
        """Return an argument, a URL, a request or a configuration file with its credentials masked."""
        return self._redact(self._mask_named(mask_positions(text, self._take), _MAX_NESTING))

    def _mask_named(self, text: str, depth: int) -> str:
        def replace(found: re.Match[str]) -> str:
            name, given = found["name"], found[found.lastgroup or 0]
            if self.is_credential(name, given) and given.lower() not in {"basic", "bearer", "token"}:
                return replace_group(found, lambda value: self._take(value, name.lstrip("-")))
            return replace_group(found, lambda value: self._mask_named(value, depth - 1))  # such as --url=/path?token=…

        for pattern in SETTING_POSITIONS if depth else ():
            text = pattern.sub(replace, text)
        return text

    def _take(self, value: str, name: str = "") -> str:
        """Collect a value that is in the position of a credential, and return its mask."""
        self.variables.update(_VARIABLE.findall(value))
        if not is_literal(value):
            return value
        for form in _plain_forms(value):
            self.found[form] = self.found.get(form) or name
        return mask(name)


@lru_cache(maxsize=1)  # a long line can have many problems
def hide_in_source(line: str) -> str:
    """Return a line of a file with asterisks in place of its credentials, so that its columns stay the same."""
    finder = CredentialFinder({})
    finder.text(line)
    for value in sorted({value.rstrip(",}]") for value in finder.found}, key=len, reverse=True):
        line = re.sub(rf"(?<!\w){re.escape(value)}(?!\w)", "*" * len(value), line)
    return line


def _plain_forms(value: str) -> Iterator[str]:
    """Yield a value, and the credential that it encodes if it comes from a URL or an authorization header."""
    yield from (value.strip(), unquote(value.strip()))
    yield value.strip().rstrip(";&|),}").lstrip("{") or value  # without the syntax of a shell or a connection string
    if found := _SCHEME.fullmatch(value):
        yield found[2]
    with contextlib.suppress(ValueError):
        if password := base64.b64decode(found[2] if found else value, validate=True).decode().partition(":")[2]:
            yield password


def has_masks(value: object) -> bool:
    """Return whether a string, or any string in nested structs or plain data, has a masked credential."""
    match value:
        case str():
            return MASK.search(value) is not None
        case Struct():
            return has_masks(structs.astuple(value))
        case dict():
            return has_masks(tuple(value.values()))
        case _:
            return isinstance(value, tuple | list) and any(map(has_masks, value))


def unmask[T](recorded: T, original: object) -> T:
    """Return recorded settings with each masked text replaced by the text of ``original``, if the rest of that text is equal.

    Recorded settings then compare equal to the file that they came from. Any other difference remains.
    """
    result: Any = recorded
    match recorded, original:
        case str(), str() if MASK.search(recorded):
            if re.fullmatch(".+?".join(map(re.escape, MASK.split(recorded))), original, re.DOTALL):
                result = original
        case Struct(), Struct() if type(recorded) is type(original):
            result = structs.replace(recorded, **unmask(structs.asdict(recorded), structs.asdict(original)))
        case dict(), dict():
            result = {key: unmask(item, original.get(key)) for key, item in recorded.items()}
        case tuple() | list(), tuple() | list() if original and has_masks(recorded):
            named = {item.name: item for item in original if hasattr(item, "name")}
            result = type(recorded)(
                unmask(item, named.get(getattr(item, "name", None), original[min(index, len(original) - 1)]))
                for index, item in enumerate(recorded)
            )
        case _:
            pass
    return cast(T, result)


def comparable[T](first: T, second: T) -> tuple[T, T]:
    """Return two versions of some settings so that they do not differ where either has a masked credential."""
    if not has_masks((first, second)):
        return first, second
    first = unmask(first, second)
    return first, unmask(second, first)
