"""Reads the whole record of a run, including its samples, from a directory that contains a journal."""

import hashlib
import re
import zlib
from operator import attrgetter
from pathlib import Path
from typing import Final

from meshkit_chaos.base.errors import JournalDamaged
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.files import SAMPLES, read_journal
from meshkit_chaos.verdict.journal.record import Record
from meshkit_chaos.verdict.journal.requests import LoadRequest, decode_requests
from meshkit_chaos.verdict.journal.sample_codec import Block, decode_block, join_blocks

_BLOCK_NAME: Final = re.compile(r"[0-9a-f]{32}")
_MAX_BLOCK_BYTES: Final = 64 * 1024 * 1024


def read_record(folder: Path) -> Record:
    """Read a run's journal and samples. Truncated, missing or altered parts are listed in ``damage``.

    Raises JournalDamaged if there is no journal.
    """
    entries, damage, data = read_journal(folder)
    blocks: list[Block] = []
    problems = list(damage)
    for entry in entries:
        if isinstance(entry.event, ev.SamplesFlushed):
            try:
                blocks.append(decode_block(_read_block(folder, entry.event.block)))
            except JournalDamaged as error:
                problems.append(error.message)
    try:
        samples = join_blocks(blocks)
    except JournalDamaged as error:
        problems.append(error.message)
        samples = join_blocks([])
    histories = {}
    flushed = [entry.event for entry in entries if isinstance(entry.event, ev.OperationsFlushed)]
    for workload in dict.fromkeys(event.workload for event in flushed):
        try:  # with a block missing, correct reads would look impossible, so none of the history is kept
            histories[workload] = b"".join(_read_operations(folder, one.block) for one in flushed if one.workload == workload)
        except JournalDamaged as error:
            problems.append(error.message)
    requests: dict[str, list[LoadRequest]] = {}
    try:
        for event in (entry.event for entry in entries if isinstance(entry.event, ev.RequestsFlushed)):
            requests.setdefault(event.workload, []).extend(decode_requests(_read_operations(folder, event.block)))
    except JournalDamaged as error:  # the remaining requests would give wrong shares
        problems.append(error.message)
        requests = {}
    return Record(
        entries=tuple(entries),
        samples=samples,
        histories=histories,
        requests={name: sorted(sent, key=attrgetter("start")) for name, sent in requests.items()},
        damage=tuple(problems),
        digest=hashlib.sha256(data).hexdigest(),
    )


def _read_operations(folder: Path, name: str) -> bytes:
    """Read and decompress a block of a workload's history. Raises JournalDamaged."""
    decompressor = zlib.decompressobj()
    try:
        lines = decompressor.decompress(_read_block(folder, name), _MAX_BLOCK_BYTES)
    except zlib.error as error:
        raise JournalDamaged(f"the block {name} of a workload's history cannot be decompressed") from error
    if not decompressor.eof:
        raise JournalDamaged(f"the block {name} of a workload's history is incomplete or too large")
    return lines


def _read_block(folder: Path, name: str) -> bytes:
    """Read a block of samples or operations. Raises JournalDamaged if it is missing, too large or fails its digest check."""
    if not _BLOCK_NAME.fullmatch(name):
        raise JournalDamaged(f"a sample block has the invalid name {name[:80]!r}")
    path = folder / SAMPLES / name
    try:
        if path.is_symlink() or path.stat().st_size > _MAX_BLOCK_BYTES:
            raise JournalDamaged(f"the sample block {name} is a link or larger than {_MAX_BLOCK_BYTES} bytes")
        data = path.read_bytes()
    except OSError as error:
        raise JournalDamaged(f"the sample block {name} cannot be read: {error.strerror}") from error
    if hashlib.sha256(data).hexdigest()[:32] != name:
        raise JournalDamaged(f"the sample block {name} was altered: its digest differs")
    return data
