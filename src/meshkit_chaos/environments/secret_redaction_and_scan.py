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

from meshkit_chaos.environments.secret_resolution_and_redaction import Redactor
from meshkit_chaos.json_codec import convert, encode, to_plain_data
from meshkit_chaos.run_journal import events as ev
from meshkit_chaos.run_journal.append_only_file_io import JOURNAL, SAMPLES, EventRedactor
from meshkit_chaos.run_journal.sample_block_codec import MAX_UNPACKED_BYTES

_CHUNK_BYTES: Final = 8 * 1024 * 1024
_STRUCTURAL_KEYS: Final = frozenset({"kind", "node", "lever", "check"})


def build_event_redactor(redactor: Redactor) -> EventRedactor:
    """Return a function that redacts secrets from journal events.

    An event that would be unreadable after redaction is kept unchanged, and the leak scan reports it later.
    """

    def redact_event(event: ev.AnyEvent) -> ev.AnyEvent:
        if not redactor or not redactor.find_secrets(encode(event)):
            return event
        try:
            redacted: ev.AnyEvent = convert(_redact_nested(to_plain_data(event), redactor), ev.AnyEvent)
        except (msgspec.ValidationError, ValueError):
            return event
        return redacted

    return redact_event


def _redact_nested(value: Any, redactor: Redactor) -> Any:
    """Redact secrets from all strings in nested dicts and lists, except under keys that define an event's structure."""
    match value:
        case str():
            return redactor.text(value)
        case dict():
            return {
                key if key in _STRUCTURAL_KEYS else redactor.text(key): item
                if key in _STRUCTURAL_KEYS
                else _redact_nested(item, redactor)
                for key, item in value.items()
            }
        case list() | tuple():
            return [_redact_nested(item, redactor) for item in value]
        case _:
            pass
    return value


def find_leaks(folder: Path, redactor: Redactor) -> list[ev.SecretLeaked]:
    """Return an event for each secret found in a file below a run's directory, including compressed sample blocks."""
    if not redactor:
        return []
    return [
        ev.SecretLeaked(secret=name, file=redactor.text(str(path.relative_to(folder))))
        for path in sorted(folder.rglob("*"))
        if path.is_file() and not path.is_symlink()
        for name in _find_secrets_in_file(path, redactor)
    ]


def _find_secrets_in_file(path: Path, redactor: Redactor) -> tuple[str, ...]:
    """Return the names of the secrets whose values occur in a file."""
    found: set[str] = set()
    is_record = path.parent.name == SAMPLES or path.name == JOURNAL
    for chunk in _read_decompressed(path) if path.parent.name == SAMPLES else _read_chunks(path, redactor.longest):
        found.update(redactor.find_secrets(chunk, skip_numbers=is_record))
    return tuple(sorted(found))


def _read_chunks(path: Path, overlap: int) -> Iterator[bytes]:
    """Yield a file in chunks that overlap by ``overlap`` bytes, so that no secret is split between two chunks."""
    kept = b""
    with path.open("rb") as file:
        while data := file.read(_CHUNK_BYTES):
            yield kept + data
            kept = (kept + data)[-overlap:]


def _read_decompressed(path: Path) -> Iterator[bytes]:
    """Yield the decompressed content of a file, or its raw content if it is not valid zlib data."""
    try:
        yield zlib.decompressobj().decompress(path.read_bytes(), MAX_UNPACKED_BYTES)
    except zlib.error:
        yield path.read_bytes()
