"""Changes: fingerprints of the edits that a tested branch made, which outlive a rebase, a squash and the branch's deletion.

A file is named ``changes/<commit key>-<digest>.json``. It holds hashes, and none of the source text.
"""

import re
from typing import Final

import msgspec
from msgspec import Struct

from meshkit_chaos.base.errors import HistoryProblem
from meshkit_chaos.history.files.bundles import commit_key, digest
from meshkit_chaos.slo.json_codec import decode, encode

FOLDER: Final = "changes"
_NAME: Final = re.compile(rf"{FOLDER}/([0-9a-f]{{8}})-[0-9a-f]{{16}}\.json")


class FileEdits(Struct, frozen=True):
    """What a diff does to one file: the ``places`` in the old text that it touches, and the ``texts`` that it writes there."""

    places: tuple[str, ...] = ()
    texts: tuple[str, ...] = ()


Diff = dict[str, FileEdits]
"""The edits by path from the repository's root."""


class Change(Struct, frozen=True, kw_only=True):
    """The edits that lead from ``base`` to ``commit``: as one ``squashed`` diff, and commit by commit in ``steps``."""

    commit: str
    base: str
    squashed: Diff
    steps: tuple[Diff, ...]


def changed_commit_key(name: str) -> str | None:
    """Return the ``commit_key`` in a change's file name, or None if it is not such a name."""
    found = _NAME.fullmatch(name)
    return found[1] if found else None


def encode_change(change: Change) -> tuple[str, bytes]:
    """Return the file name and bytes of a change."""
    data = encode(change)
    return f"{FOLDER}/{commit_key(change.commit)}-{digest(data)[:16]}.json", data


def decode_change(name: str, data: bytes) -> Change:
    """Decode a stored change. Raises HistoryProblem if it does not match its name."""
    if not name.endswith(f"-{digest(data)[:16]}.json"):
        raise HistoryProblem(f"the change {name} was altered: its digest differs")
    try:
        return decode(data, Change)
    except (msgspec.MsgspecError, UnicodeDecodeError) as error:
        raise HistoryProblem(f"the change {name} cannot be read: {error}") from error
