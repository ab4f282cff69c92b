"""Marks: records in which a user declares a run invalid, or valid again. The newest mark of a run wins.

A mark is a small file next to the bundles (``marks/2026/11/<ulid>-<digest>.json``), so it is pushed and pulled with them and
survives the loss of the index. Reading raises HistoryProblem for a mark that does not match its name.
"""

import re
from typing import Final

import msgspec
from msgspec import Struct

from meshkit_chaos.base.clock import format_iso
from meshkit_chaos.base.errors import HistoryProblem
from meshkit_chaos.history.files.bundles import digest
from meshkit_chaos.slo.json_codec import decode, encode

_NAME: Final = re.compile(r"marks/\d{4}/\d{2}/([0-9A-HJKMNP-TV-Z]{26})-([0-9a-f]{16})\.json")
_MAX_BYTES: Final = 64 * 2**10


class Mark(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A user's declaration that a run is invalid, or valid again.

    ``mark`` is its own ULID. ``counts``: whether the run counts from now on.
    """

    mark: str
    run: str
    at: int
    reason: str
    by: str
    counts: bool


def is_mark(name: str) -> bool:
    """Return whether a file name is that of a record that marks a run as invalid or as valid again."""
    return _NAME.fullmatch(name) is not None


def parse_mark_id(name: str) -> str | None:
    """Return the ULID in the file name of a run invalidation record, or None if it is not such a name."""
    found = _NAME.fullmatch(name)
    return found[1] if found else None


def encode_mark(mark: Mark) -> tuple[str, bytes]:
    """Return the file name and bytes of a record that marks a run as invalid or as valid again."""
    data = encode(mark)
    year, month = format_iso(mark.at)[:7].split("-")
    return f"marks/{year}/{month}/{mark.mark}-{digest(data)[:16]}.json", data


def read_mark(name: str, data: bytes) -> Mark:
    """Decode and validate a stored file that marks a run as invalid or as valid again. Raises HistoryProblem."""
    found = _NAME.fullmatch(name)
    if found is None or len(data) > _MAX_BYTES or digest(data)[:16] != found[2]:
        raise HistoryProblem(
            f"the invalidation record {name[:200]!r} was altered: its digest differs",
            hint="run `meshkit-chaos history repair`",
        )
    try:
        mark = decode(data, Mark)
    except (msgspec.MsgspecError, UnicodeDecodeError) as error:
        raise HistoryProblem(
            f"the invalidation record {name} cannot be read: {error}",
            hint="upgrade meshkit-chaos, because a newer version may have written the record",
        ) from error
    if mark.mark != found[1] or not mark.reason.strip():
        raise HistoryProblem(f"the invalidation record {name} does not match its name, or has no reason")
    return mark
