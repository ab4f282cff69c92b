"""Reads the whole record of a run, including its samples, from a directory that contains a journal."""

from __future__ import annotations

import hashlib
import re
from pathlib import Path
from typing import Final

from meshkit_chaos.errors import JournalDamaged
from meshkit_chaos.run_journal import events as ev
from meshkit_chaos.run_journal.append_only_file_io import SAMPLES, read_journal
from meshkit_chaos.run_journal.completed_run_data import Record
from meshkit_chaos.run_journal.sample_block_codec import Block, decode_block, join_blocks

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
                blocks.append(_read_block(folder, entry.event.block))
            except JournalDamaged as error:
                problems.append(error.message)
    try:
        samples = join_blocks(blocks)
    except JournalDamaged as error:
        problems.append(error.message)
        samples = join_blocks([])
    return Record(entries=tuple(entries), samples=samples, damage=tuple(problems), digest=hashlib.sha256(data).hexdigest())


def _read_block(folder: Path, name: str) -> Block:
    """Read and decode a sample block. Raises JournalDamaged if it is missing, too large or fails its digest check."""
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
    return decode_block(data)
