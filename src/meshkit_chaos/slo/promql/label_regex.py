"""The regular expressions of label matchers. As in Prometheus, they use RE2, are fully anchored, and match in linear time."""

from dataclasses import dataclass, field
from typing import Any

import re2


class PatternError(ValueError):
    """The text is not a valid RE2 pattern."""


@dataclass(frozen=True, slots=True)
class Pattern:
    """A compiled RE2 regular expression for PromQL. ``.`` matches a newline too, as in Prometheus since version 3."""

    text: str
    regex: Any = field(compare=False, repr=False)

    @classmethod
    def compile(cls, text: str) -> Pattern:
        """Compile an RE2 regular expression. Raises PatternError."""
        options = re2.Options()
        options.dot_nl, options.log_errors = True, False
        try:
            return cls(text, re2.compile(_encode(text), options))
        except re2.error as error:
            reason = error.args[0].decode(errors="replace") if isinstance(error.args[0], bytes) else str(error)
            raise PatternError(f"{reason} (the syntax is RE2, without lookaround and backreferences)") from None

    def matches(self, value: str) -> bool:
        """Return whether the regular expression matches the whole value."""
        return self.regex.fullmatch(_encode(value)) is not None

    def groups(self, value: str) -> tuple[str, ...] | None:
        """Return the whole match and each group (empty if it did not take part), or None if the value does not match."""
        match = self.regex.fullmatch(_encode(value))
        return None if match is None else (value, *(group.decode(errors="replace") for group in match.groups(b"")))

    def expand(self, template: str, groups: tuple[str, ...]) -> str:
        """Fill a replacement template with the ``groups`` of a regex match, as Go's regexp does.

        It replaces ``$1``, ``${1}``, ``$name``, ``${name}`` and ``$$``. An unknown group is empty.
        """
        out, rest = "", template
        while "$" in rest:
            before, _, rest = rest.partition("$")
            out += before
            if rest.startswith("$"):
                out, rest = out + "$", rest[1:]
                continue
            name, after = _split_group_reference(rest)
            if not name:
                out += "$"
                continue
            out, rest = out + self._group(name, groups), after
        return out + rest

    def _group(self, name: str, groups: tuple[str, ...]) -> str:
        """Return the text of the regex capture group with this name or number, or an empty string if there is none."""
        if name.isascii() and name.isdigit():
            return groups[int(name)] if len(name) < 6 and int(name) < len(groups) else ""
        number = self.regex.groupindex.get(_encode(name))
        return "" if number is None else groups[number]


def _encode(text: str) -> bytes:
    """Encode text as UTF-8 for RE2, replacing characters that cannot be encoded."""
    return text.encode(errors="replace")  # RE2 would raise an error for a lone surrogate


def _split_group_reference(text: str) -> tuple[str, str]:
    """Split the text after a ``$`` in a regex replacement template into a capture group's name and the rest.

    The name may be in braces. An empty name means that the ``$`` refers to no group.
    """
    braced = text.startswith("{")
    body = text[1:] if braced else text
    length = next((i for i, c in enumerate(body) if not (c == "_" or c.isalnum())), len(body))
    name, after = body[:length], body[length:]
    if not braced:
        return name, after
    return (name, after[1:]) if after.startswith("}") else ("", text)
