"""The file names of announcements, which state that a pipeline is about to test a commit.

A file is named ``announcements/2026/11/<ULID>-<commit key>-<digest>.json``. This package treats its content as opaque bytes.
"""

import re
from typing import Final

from meshkit_chaos.base.clock import Clock, format_iso, ulid
from meshkit_chaos.base.errors import HistoryProblem
from meshkit_chaos.history.files.bundles import commit_key, digest

FOLDER: Final = "announcements"
_NAME: Final = re.compile(rf"{FOLDER}/\d{{4}}/\d{{2}}/[0-9A-HJKMNP-TV-Z]{{26}}-([0-9a-f]{{8}})-[0-9a-f]{{16}}\.json")


def announcement_name(data: bytes, commit: str, clock: Clock) -> str:
    """Return the file name for an encoded announcement that is made now."""
    year, month = format_iso(clock.wall_ns())[:7].split("-")
    return f"{FOLDER}/{year}/{month}/{ulid(clock)}-{commit_key(commit)}-{digest(data)[:16]}.json"


def announced_commit_key(name: str) -> str | None:
    """Return the ``commit_key`` in an announcement's file name, or None if it is not such a name."""
    found = _NAME.fullmatch(name)
    return found[1] if found else None


def emptied_announcement(name: str) -> str:
    """Return the name of an empty announcement with the same time and commit. The gate takes it to cover every scenario."""
    return f"{name.rpartition('-')[0]}-{digest(b'')[:16]}.json"


def verify_announcement_file(name: str, data: bytes) -> bytes:
    """Return an announcement's bytes. Raises HistoryProblem if they do not match the digest in its name."""
    if not name.endswith(f"-{digest(data)[:16]}.json"):
        raise HistoryProblem(f"the announcement {name} was altered: its digest differs")
    return data
