"""What the last pull could not read. The gate runs as another command, so the pull leaves this file in the local history."""

from __future__ import annotations

from typing import Final

import msgspec
from msgspec import Struct

from meshkit_chaos.history.file_store import Store
from meshkit_chaos.json_codec import decode, encode

UNKNOWN_RESULT: Final = "a stored result cannot be read, and may be a failure of any build"
_FOLDER: Final = "pulls"
_NAME: Final = f"{_FOLDER}/last.json"


class Damage(Struct, frozen=True):
    """A file that cannot be read, and may hide a failure. It concerns the commit with this ``commit_key``, or else all."""

    why: str
    commit: str = ""


class PullStatus(Struct, frozen=True, kw_only=True):
    """``is_partial``: some pull left bundles in the remote. ``failure``: why the last pull did not finish."""

    is_partial: bool = False
    failure: str = ""
    damage: tuple[Damage, ...] = ()


def read_pull_status(store: Store) -> PullStatus:
    if _NAME not in store.names(_FOLDER):
        return PullStatus()
    try:
        return decode(store.read(_NAME), PullStatus)
    except (msgspec.MsgspecError, UnicodeDecodeError):
        return PullStatus(is_partial=True, failure=f"{store.where}/{_NAME} is damaged")


def write_pull_status(store: Store, status: PullStatus) -> None:
    store.change({_NAME: encode(status) if status != PullStatus() else None})
