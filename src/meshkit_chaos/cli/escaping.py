"""Escape output that a CI agent would otherwise execute as a logging command.

GitHub's runner and Azure's agent execute anything in a job's output that looks like a command, even if it comes from a scenario
title or a member's log. GitHub recognises ``::name::`` at the start of a line and ``##[name]`` anywhere. Azure recognises
``##vso[…]`` anywhere. All CLI output passes through :func:`sanitized_output`, which inserts a space into these markers. JSON
output is escaped instead, so that its value does not change.
"""

import codecs
import contextlib
import io
import re
import sys
from collections.abc import Iterator
from typing import IO, Any, Final, TextIO

import click

# Both agents use .NET's default string comparison, which ignores zero-width characters.
_ZERO_WIDTH: Final = (
    "[\\x00-\\x08\\x0e-\\x1f\\x7f-\\x84\\x86-\\x9f\\xad\\u200b-\\u200f\\u202a-\\u202e\\u2060-\\u206f\\ufe00-\\ufe0f\\ufeff]*"
)
_HASH_COMMAND: Final = rf"#(?={_ZERO_WIDTH}#{_ZERO_WIDTH}(?:[vV]{_ZERO_WIDTH}[sS]{_ZERO_WIDTH}[oO]{_ZERO_WIDTH})?\[)"
_COLON_COMMAND: Final = (
    rf"((?:\A|(?<=[\r\n]))(?:{_ZERO_WIDTH}[^\S\r\n])*{_ZERO_WIDTH}:)"
    rf"(?={_ZERO_WIDTH}:{_ZERO_WIDTH}[a-zA-Z][a-zA-Z-]*(?: [^\r\n]*?)?:{_ZERO_WIDTH}:)"
)
"""The patterns are compiled on first use, because few texts need them and start-up time matters."""


def escape_ci_commands(text: str) -> str:
    """Insert a space into text such as ``::name::`` or ``##vso[``, which a CI agent would execute as a logging command."""
    text = re.sub(_HASH_COMMAND, "# ", text) if _may_contain_hash_command(text) else text
    return re.sub(_COLON_COMMAND, r"\1 ", text) if text.count(":") > 3 else text


def escape_ci_commands_in_json(text: str) -> str:
    """Return equivalent JSON in which ``##[`` and ``##vso[`` markers are hidden from CI agents by Unicode escapes."""
    return re.sub(_HASH_COMMAND, r"\\u0023", text) if _may_contain_hash_command(text) else text


def _may_contain_hash_command(text: str) -> bool:
    """Return whether the text could contain a ``##[`` or ``##vso[`` CI command. This is a cheap pre-check."""
    return "[" in text and text.count("#") > 1


class _SanitizedTextStream:
    """A text stream wrapper that escapes CI logging commands, such as ``##vso[…]``, so that no CI agent executes them.

    Bytes written to its buffer must be JSON.
    """

    def __init__(self, stream: TextIO) -> None:
        self.beneath = stream

    def write(self, text: str) -> int:
        """Write the text with its CI commands escaped, and return the length of the original text."""
        self.beneath.write(escape_ci_commands(text))
        return len(text)

    def writelines(self, lines: Iterator[str]) -> None:
        for line in lines:
            self.write(line)

    @property
    def buffer(self) -> _SanitizedJsonStream:
        """The underlying binary stream, wrapped so that CI commands in JSON output are escaped."""
        return _SanitizedJsonStream(self.beneath.buffer)

    def __getattr__(self, name: str) -> Any:
        return getattr(self.beneath, name)


class _SanitizedJsonStream:
    """A binary stream wrapper that escapes CI logging commands, such as ``##vso[…]``, in the JSON written to it."""

    def __init__(self, stream: IO[bytes]) -> None:
        self._stream = stream

    def write(self, data: bytes) -> int:
        """Write the JSON bytes with their CI commands escaped, and return the length of the original data."""
        self._stream.write(
            escape_ci_commands_in_json(data.decode("utf-8", "surrogateescape")).encode("utf-8", "surrogateescape")
        )
        return len(data)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)


@contextlib.contextmanager
def sanitized_output() -> Iterator[None]:
    """Escape CI logging commands, such as ``##vso[…]``, in all output to stdout and stderr inside the block.

    This keeps a CI agent from executing untrusted text. A missing stream is skipped.
    """
    with contextlib.ExitStack() as stack:
        if sys.stdout is not None:
            stack.enter_context(contextlib.redirect_stdout(_wrap_stream(sys.stdout)))
        if sys.stderr is not None:
            stack.enter_context(contextlib.redirect_stderr(_wrap_stream(sys.stderr)))
        yield


def _wrap_stream(stream: TextIO) -> Any:
    """Wrap a text stream so that CI commands are escaped. An ASCII stream is switched to UTF-8 first."""
    if isinstance(stream, io.TextIOWrapper) and codecs.lookup(stream.encoding).name == "ascii":
        stream.reconfigure(encoding="utf-8", errors="replace")  # otherwise click does this itself, and bypasses the wrapper
    return _SanitizedTextStream(stream)


def print_ci_commands(lines: str) -> None:
    """Print each line as one intended logging command for the CI agent, escaping any further command inside the line."""
    print_unescaped("".join(line[:2] + re.sub(_HASH_COMMAND, "# ", line[2:]) for line in lines.splitlines(keepends=True)))


def print_unescaped(data: str | bytes) -> None:
    """Print data to stdout without escaping CI commands, for output that must be exact, such as bytes to be signed."""
    click.echo(data, nl=False, file=getattr(sys.stdout, "beneath", None))
