"""The last line of defence for secrets: redact journal events, and scan the files that a run has written.

Secrets should already have been redacted at their source. A secret in an event is still redacted here. A file that contains a
declared secret is reported by name, which makes the run invalid.
"""

import zlib
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any, Final

import msgspec

from meshkit_chaos.base.redaction.redactor import DeclaredSecrets, Redactor
from meshkit_chaos.faults.conditions import NOT_MEASURED
from meshkit_chaos.slo.json_codec import convert, encode, to_plain_data
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.files import JOURNAL, SAMPLES, EventRedactor
from meshkit_chaos.verdict.journal.sample_codec import MAX_UNPACKED_BYTES

_CHUNK_BYTES: Final = 8 * 1024 * 1024
_STRUCTURAL_KEYS: Final = frozenset({"kind", "node", "lever", "check"})
_MESSAGE_FIELDS: Final = frozenset({"message", "reason", "detail", "differences", "disagreement", "server", "others"})
_RECOGNISED_MESSAGES: Final = (ev.EXITED_AFTER_START, ev.REDEPLOYED, ev.MOVED, NOT_MEASURED, *ev.NOT_RECOVERED)
"""The evaluation looks for these words, one of which may also be somebody's password."""


def build_event_redactor(redactor: Redactor) -> EventRedactor:
    """Return a function that redacts secrets and credentials from journal events.

    An event that would be unreadable without a declared secret keeps it, and the leak scan reports it later.
    """

    def redact_event(event: ev.AnyEvent) -> ev.AnyEvent:
        event = _redact_credentials(event, redactor)
        if not redactor.declared or not redactor.declared.find_secrets(encode(event)):
            return event
        try:
            redacted: ev.AnyEvent = convert(_redact_nested(to_plain_data(event), redactor.declared), ev.AnyEvent)
        except msgspec.ValidationError, ValueError:
            return event
        return redacted

    return redact_event


def _redact_credentials(event: ev.AnyEvent, redactor: Redactor) -> ev.AnyEvent:
    """Redact credentials from the settings and the messages in an event. The other fields decide verdicts and rollbacks."""
    if isinstance(event, ev.RunStarted | ev.DeployDone | ev.VersionsIdentified):
        return redactor.settings(event)
    changes = {}
    for field in _MESSAGE_FIELDS.intersection(event.__struct_fields__):
        message = getattr(event, field)
        redact = partial(_redact_message, redactor)
        changes[field] = redact(message) if isinstance(message, str) else tuple(map(redact, message))
    return msgspec.structs.replace(event, **changes) if changes else event


def _redact_message(redactor: Redactor, message: str) -> str:
    start = next(filter(message.startswith, _RECOGNISED_MESSAGES), "")
    return start + redactor.text(message.removeprefix(start))


def _redact_nested(value: Any, redactor: DeclaredSecrets) -> Any:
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


def find_leaks(folder: Path, redactor: DeclaredSecrets) -> list[ev.SecretLeaked]:
    """Return an event for each secret found in a file below a run's directory, including compressed sample blocks."""
    if not redactor:
        return []
    return [
        ev.SecretLeaked(secret=name, file=redactor.text(str(path.relative_to(folder))))
        for path in sorted(folder.rglob("*"))
        if path.is_file() and not path.is_symlink()
        for name in _find_secrets_in_file(path, redactor)
    ]


def _find_secrets_in_file(path: Path, redactor: DeclaredSecrets) -> tuple[str, ...]:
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
