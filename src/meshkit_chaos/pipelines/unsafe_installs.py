"""Detect shell commands that install ``meshkit-chaos`` from a source that an attacker could control.

The bare package name is unsafe because it is not registered on the public indexes, and so is a URL whose content can change.
Sources that are local, pinned by commit or hash, or on a private index are safe.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Sequence
from typing import Final

from msgspec import Struct

_COMMANDS: Final = re.compile(r"&&|\|\|?|;|&(?=\s|$)")
_INSTALLER: Final = re.compile(r"(?:.*/|-m)?(?:pip[\d.]*|pipx|uvx?|poetry|pdm|rye|conda|(?:micro)?mamba)")
_VERBS: Final = {"install", "add", "download", "wheel", "inject", "run"}
_OURS: Final = re.compile(r"meshkit[-_.]chaos(?:\[[^\]]*\])?\s*(?P<rest>$|[\s=<>!~@;].*)", re.IGNORECASE | re.DOTALL)
_ADDRESS: Final = re.compile(r"(?:\w+\+)?\w+://\S*meshkit[-_.]chaos", re.IGNORECASE)
_PINNED: Final = re.compile(r"@[0-9a-f]{40}\b|#(?:\S*&)?sha256=[0-9a-f]{64}\b|^file:")
_PUBLIC: Final = re.compile(r"\bpypi\.org\b|\bpythonhosted\.org\b|\bconda\.anaconda\.org\b")
_INDEX: Final = ("--index-url", "--default-index", "-i")
_MORE: Final = ("--extra-index-url", "--index")
_WANTED: Final = ("--with", "--from", "--spec")


class Install(Struct, frozen=True):
    """An unsafe package requirement: its text in the script (``written``), and ``why`` it is unsafe."""

    written: str
    why: str


def doubtful_installs(line: str) -> Iterator[Install]:
    """Yield each ``meshkit-chaos`` requirement in a line of shell that could install someone else's code."""
    for command in _COMMANDS.split(line):
        words = _words(command)
        start = next((number for number, word in enumerate(words) if _INSTALLER.fullmatch(word)), None)
        if start is None:
            continue
        for wanted in _wanted(words[start:]):
            if (found := _OURS.fullmatch(wanted)) is not None and "@" not in found["rest"]:
                if not _owned(words):
                    yield Install(wanted, "that name is not registered on the public package indexes, so anyone could claim it")
            elif found is not None or _ADDRESS.match(wanted):
                where = wanted.partition("@")[2].strip() if found is not None else wanted
                if not _PINNED.search(where):
                    yield Install(wanted, f"{where} can be changed to point to other code")


def _words(command: str) -> list[str]:
    """Split a shell command into words, tolerating unbalanced quotes."""
    try:
        return shlex.split(command)
    except ValueError:  # a later command on the line closes the quote
        return command.replace("'", " ").replace('"', " ").split()


def _wanted(words: Sequence[str]) -> tuple[str, ...]:
    """Return the words of an installer command that may name packages to install.

    ``uv run`` and similar commands start a program of the project, and install only what options such as ``--with`` name.
    """
    named = tuple(_values(words, _WANTED))
    tool, rest = words[0].rpartition("/")[2], words[1:]
    if tool == "uvx" or (tool == "pipx" and "run" in rest) or (tool == "uv" and [*rest[:2]] == ["tool", "run"]):
        plain = [word for word in rest if not word.startswith("-") and word not in ("tool", "run")]
        return named or tuple(plain[:1])
    if "run" in rest[:1] or not _VERBS & {*rest}:
        return named
    return (*named, *rest)


def _owned(words: Sequence[str]) -> bool:
    """Return whether an install command uses only private indexes, uses no index, or requires hashes."""
    if "--no-index" in words or "--require-hashes" in words:
        return True
    instead = tuple(_values(words, _INDEX))
    return bool(instead) and not any(_PUBLIC.search(index) for index in (*instead, *_values(words, _MORE)))


def _values(words: Sequence[str], options: Sequence[str]) -> Iterator[str]:
    """Yield the values of these command-line options, written as ``--name=value`` or ``--name value``."""
    for number, word in enumerate(words):
        name, sign, value = word.partition("=")
        if name in options and sign:
            yield value
        elif word in options and number + 1 < len(words):
            yield words[number + 1]
