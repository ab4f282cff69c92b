"""The last line of defence for secrets: redact journal events, and scan the files that a run has written.

Secrets should already have been redacted at their source. A secret in an event is still redacted here. A file that contains a
secret is reported by name, which makes the run invalid.
"""

from __future__ import annotations

import zlib
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import msgspec

from meshkit_chaos.environments.secrets import Redactor
from meshkit_chaos.journal import events as ev
from meshkit_chaos.journal.blocks import LARGEST
from meshkit_chaos.journal.store import SAMPLES, Hide
from meshkit_chaos.slo.codec import builtins, convert, encode

_PIECE: Final = 8 * 1024 * 1024
_STRUCTURE: Final = frozenset({"kind", "node", "lever", "check"})


def hiding(redactor: Redactor) -> Hide:
    """Return a function that redacts secrets from journal events.

    An event that would be unreadable after redaction is kept unchanged, and the leak scan reports it later.
    """

    def hide(event: ev.AnyEvent) -> ev.AnyEvent:
        if not redactor or not redactor.found_in(encode(event)):
            return event
        try:
            hidden: ev.AnyEvent = convert(_without(builtins(event), redactor), ev.AnyEvent)
        except (msgspec.ValidationError, ValueError):
            return event
        return hidden

    return hide


def _without(value: Any, redactor: Redactor) -> Any:
    """Redact secrets from all strings in nested dicts and lists, except under keys that define an event's structure."""
    match value:
        case str():
            return redactor.text(value)
        case dict():
            return {
                key if key in _STRUCTURE else redactor.text(key): found if key in _STRUCTURE else _without(found, redactor)
                for key, found in value.items()
            }
        case list() | tuple():
            return [_without(found, redactor) for found in value]
    return value


def find_leaks(folder: Path, redactor: Redactor) -> list[ev.SecretLeaked]:
    """Return an event for each secret found in a file below a run's directory, including compressed sample blocks."""
    if not redactor:
        return []
    return [
        ev.SecretLeaked(secret=name, file=redactor.text(str(path.relative_to(folder))))
        for path in sorted(folder.rglob("*"))
        if path.is_file() and not path.is_symlink()
        for name in _in_file(path, redactor)
    ]


def _in_file(path: Path, redactor: Redactor) -> tuple[str, ...]:
    """Return the names of the secrets whose values occur in a file."""
    found: set[str] = set()
    for piece in _unpacked(path) if path.parent.name == SAMPLES else _pieces(path, redactor.longest):
        found.update(redactor.found_in(piece))
    return tuple(sorted(found))


def _pieces(path: Path, overlap: int) -> Iterator[bytes]:
    """Yield a file in chunks that overlap by ``overlap`` bytes, so that no secret is split between two chunks."""
    kept = b""
    with path.open("rb") as file:
        while data := file.read(_PIECE):
            yield kept + data
            kept = (kept + data)[-overlap:]


def _unpacked(path: Path) -> Iterator[bytes]:
    """Yield the decompressed content of a file, or its raw content if it is not valid zlib data."""
    try:
        yield zlib.decompressobj().decompress(path.read_bytes(), LARGEST)
    except zlib.error:
        yield path.read_bytes()
