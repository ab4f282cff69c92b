"""Undo records for changes to containers, written before each change so that another process can revert it."""

from pathlib import Path

import msgspec

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.base.files import make_folders, write_durably
from meshkit_chaos.slo.json_codec import decode, encode


class UndoRecords[T]:
    """A directory of the JSON records that are needed to revert faults, one file each.

    Reading and writing raise EnvironmentProblem. Deleting a record needs no free disk space.
    """

    def __init__(self, folder: Path, record_type: type[T]) -> None:
        self._folder, self._type = folder, record_type

    def all(self) -> dict[str, T]:
        """Return all stored undo records, by key."""
        try:
            return {path.stem: decode(path.read_bytes(), self._type) for path in sorted(self._folder.glob("*.json"))}
        except (OSError, msgspec.MsgspecError) as error:
            raise EnvironmentProblem(f"the rollback information in {self._folder} cannot be read: {error}") from error

    def write(self, key: str, record: T) -> None:
        """Save an undo record durably under a key."""
        try:
            make_folders(self._folder, mode=0o700)
            write_durably(self._folder / f"{key}.json", encode(record))
        except OSError as error:
            message = f"cannot save the rollback information: {error.strerror}"
            raise EnvironmentProblem(message, hint=f"free some disk space in {self._folder}") from error

    def delete(self, key: str) -> None:
        (self._folder / f"{key}.json").unlink(missing_ok=True)
