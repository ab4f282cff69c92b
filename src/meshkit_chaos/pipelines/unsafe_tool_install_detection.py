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

_COMMAND_SEPARATOR: Final = re.compile(r"&&|\|\|?|;|&(?=\s|$)")
_INSTALLER: Final = re.compile(r"(?:.*/|-m)?(?:pip[\d.]*|pipx|uvx?|poetry|pdm|rye|conda|(?:micro)?mamba)")
_INSTALL_VERBS: Final = {"install", "add", "download", "wheel", "inject", "run"}
_OWN_REQUIREMENT: Final = re.compile(r"meshkit[-_.]chaos(?:\[[^\]]*\])?\s*(?P<rest>$|[\s=<>!~@;].*)", re.IGNORECASE | re.DOTALL)
_OWN_URL: Final = re.compile(r"(?:\w+\+)?\w+://\S*meshkit[-_.]chaos", re.IGNORECASE)
_PINNED: Final = re.compile(r"@[0-9a-f]{40}\b|#(?:\S*&)?sha256=[0-9a-f]{64}\b|^file:")
_PUBLIC_INDEX: Final = re.compile(r"\bpypi\.org\b|\bpythonhosted\.org\b|\bconda\.anaconda\.org\b")
_INDEX_OPTIONS: Final = ("--index-url", "--default-index", "-i")
_EXTRA_INDEX_OPTIONS: Final = ("--extra-index-url", "--index")
_REQUIREMENT_OPTIONS: Final = ("--with", "--from", "--spec")


class UnsafeInstall(Struct, frozen=True):
    """A way of installing ``meshkit-chaos`` in a CI script that could fetch someone else's code.

    ``written`` is the package requirement as the script has it, and ``why`` explains why it is unsafe.
    """

    written: str
    why: str


def detect_unsafe_installs(line: str) -> Iterator[UnsafeInstall]:
    """Yield each ``meshkit-chaos`` requirement in a line of shell that could install someone else's code."""
    for command in _COMMAND_SEPARATOR.split(line):
        words = _split_words(command)
        start = next((number for number, word in enumerate(words) if _INSTALLER.fullmatch(word)), None)
        if start is None:
            continue
        for requirement in _requested_packages(words[start:]):
            if (found := _OWN_REQUIREMENT.fullmatch(requirement)) is not None and "@" not in found["rest"]:
                if not _uses_trusted_source(words):
                    yield UnsafeInstall(
                        requirement, "that name is not registered on the public package indexes, so anyone could claim it"
                    )
            elif found is not None or _OWN_URL.match(requirement):
                source = requirement.partition("@")[2].strip() if found is not None else requirement
                if not _PINNED.search(source):
                    yield UnsafeInstall(requirement, f"{source} can be changed to point to other code")


def _split_words(command: str) -> list[str]:
    """Split a shell command into words, tolerating unbalanced quotes."""
    try:
        return shlex.split(command)
    except ValueError:  # a later command on the line closes the quote
        return command.replace("'", " ").replace('"', " ").split()


def _requested_packages(words: Sequence[str]) -> tuple[str, ...]:
    """Return the words of an installer command that may name packages to install.

    ``uv run`` and similar commands start a program of the project, and install only what options such as ``--with`` name.
    """
    named = tuple(_option_values(words, _REQUIREMENT_OPTIONS))
    tool, rest = words[0].rpartition("/")[2], words[1:]
    if tool == "uvx" or (tool == "pipx" and "run" in rest) or (tool == "uv" and [*rest[:2]] == ["tool", "run"]):
        plain = [word for word in rest if not word.startswith("-") and word not in ("tool", "run")]
        return named or tuple(plain[:1])
    if "run" in rest[:1] or not _INSTALL_VERBS & {*rest}:
        return named
    return (*named, *rest)


def _uses_trusted_source(words: Sequence[str]) -> bool:
    """Return whether an install command uses only private indexes, uses no index, or requires hashes."""
    if "--no-index" in words or "--require-hashes" in words:
        return True
    indexes = tuple(_option_values(words, _INDEX_OPTIONS))
    return bool(indexes) and not any(
        _PUBLIC_INDEX.search(index) for index in (*indexes, *_option_values(words, _EXTRA_INDEX_OPTIONS))
    )


def _option_values(words: Sequence[str], options: Sequence[str]) -> Iterator[str]:
    """Yield the values of these command-line options, written as ``--name=value`` or ``--name value``."""
    for number, word in enumerate(words):
        name, sign, value = word.partition("=")
        if name in options and sign:
            yield value
        elif word in options and number + 1 < len(words):
            yield words[number + 1]
