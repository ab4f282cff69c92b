"""The file of overrides, with one entry more.

Takes an entry; gives it as it was read back. Writers wait for each other, so that none takes another's entry away, and the
entry is on disk when its writer goes on. Refuses an entry that would bring a problem into the file, and gives the text to paste
where none can be added: the file is then as it was.
"""

from __future__ import annotations

import fcntl
import json
import os
import shutil
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any

from meshkit_chaos.errors import ChaosError, UsageError
from meshkit_chaos.gate.overrides import Override, Overrides
from meshkit_chaos.input_files import POLICY, read_document, refused
from meshkit_chaos.logs import logger
from meshkit_chaos.slo.codec import builtins
from meshkit_chaos.text_files import as_utf8

if TYPE_CHECKING:
    from meshkit_chaos.gate.overrides import Override, Overrides


def append(file: Path, *entries: dict[str, Any], look: Callable[[Overrides], None] | None = None) -> tuple[Override, ...]:
    """Write the file with these entries more, if it is then a file without a new problem. Raises DocumentError, UsageError.

    ``look`` sees what the file would be after each entry, and raises where it must not be that.
    """
    return _written(file, entries, "overrides", look).entries[-len(entries) :]


def revoke(file: Path, entry: dict[str, Any]) -> None:
    """The same, for the end of an exception."""
    _written(file, [entry], "revoked")


def _written(
    file: Path, entries: Sequence[dict[str, Any]], key: str, look: Callable[[Overrides], None] | None = None
) -> Overrides:
    try:
        with _alone(file.parent) as folder:
            text = _text(file) if file.exists() else "version: 1\noverrides: []\n"
            for entry in entries:
                text, added = _with(file, text, entry, key)
                if look is not None:
                    look(added)
            _replace(file, text, folder)
    except OSError as error:
        raise UsageError(
            f"{file} cannot be written: {error.strerror}", hint="choose a file in a directory that you can write to"
        ) from error
    return added


@contextmanager
def _alone(folder: Path) -> Iterator[int]:
    """The folder is locked, and not the file: that one is replaced."""
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield descriptor
    finally:
        os.close(descriptor)


def _with(file: Path, before: str, entry: dict[str, Any], key: str) -> tuple[str, Overrides]:
    from meshkit_chaos.gate.load import load_overrides  # noqa: PLC0415  # start-up time
    from meshkit_chaos.scenario.insertion import appended  # noqa: PLC0415  # start-up time

    standing = load_overrides(before.encode(), path=str(file))
    if standing.value is None:
        raise refused(standing.errors, {str(file): before.encode()})
    try:
        if key == "revoked" and key not in _keys(before):
            before = f"{before.rstrip()}\nrevoked: []\n"
        text = appended(before, key, _block(entry))
    except ValueError as error:
        hint = f"nothing was written; add this to `{key}` by hand:\n{_block(entry)}"
        raise UsageError(f"{file}: {error}", hint=hint.rstrip()) from None
    loaded = load_overrides(text.encode(), path=str(file))
    if loaded.value is None:
        raise refused(loaded.errors, {str(file): text.encode()})
    return text, loaded.value


def _keys(text: str) -> frozenset[str]:
    from meshkit_chaos.scenario.yaml_positions import compose  # noqa: PLC0415  # start-up time

    root = compose(text.encode(), path="").root
    return frozenset(root.data) if root is not None and isinstance(root.data, dict) else frozenset()


def _text(file: Path) -> str:
    """What is written back must be what was there, also what other people wrote."""
    try:
        return as_utf8(read_document(file)).decode("utf-8")
    except UnicodeDecodeError as error:
        hint = "save the file as UTF-8; the gate cannot read it as it is"
        raise UsageError(
            f"{file} is not UTF-8 text: byte {error.start} is {error.object[error.start]:#04x}", hint=hint
        ) from error


def _replace(file: Path, text: str, folder: int) -> None:
    file = file.resolve()  # a link stays one
    fresh = file.with_name(f".{file.name}.new")
    with fresh.open("w", encoding="utf-8", newline="") as written:
        written.write(text)
        written.flush()
        os.fsync(written.fileno())
    if file.exists():
        shutil.copymode(file, fresh)
    fresh.replace(file)
    os.fsync(folder)


def _block(entry: dict[str, Any]) -> str:
    """One item of a block list. JSON texts are YAML texts, so nothing that is given can become anything else."""
    lines = [f"{key}: {json.dumps(value, ensure_ascii=False)}" for key, value in entry.items()]
    return "- " + "\n  ".join(lines) + "\n"


def require_second_approver(file: Overrides, place: Path, log: Path | None) -> None:
    """The gate counts overrides that were deleted, too, and would refuse this one once it is merged."""
    from meshkit_chaos.gate.files import counted  # noqa: PLC0415  # start-up time
    from meshkit_chaos.gate.log import GateLog, verify  # noqa: PLC0415  # start-up time
    from meshkit_chaos.gate.overrides import second_approved  # noqa: PLC0415  # start-up time
    from meshkit_chaos.gate.renewals import MOST_ALONE, logged_states  # noqa: PLC0415  # start-up time

    entries = verify(GateLog(log).read()).entries if log is not None and log.exists() else ()
    newest = counted(file, place, ("HEAD", "refs/remotes/origin/HEAD"), [logged_states(entries)], _protects()).entries[-1]
    if newest.renewal >= MOST_ALONE and not second_approved(newest):
        raise UsageError(
            f"this is renewal {newest.renewal} of the override for {newest.scenario}, {newest.objective} (deleted overrides "
            "count too)",
            hint="add --second-approver with a third person"
            + ("" if "branch" in newest.subject else "; if the override is for another branch, add --subject branch=… instead"),
        )


def _protects() -> Callable[[str], bool]:
    """As the policy here says, if there is one that can be read."""
    from meshkit_chaos.gate.files import read_policy  # noqa: PLC0415  # start-up time
    from meshkit_chaos.gate.policy import protected  # noqa: PLC0415  # start-up time

    try:
        return read_policy(Path(POLICY), None).reviews
    except ChaosError:
        return protected


def read_overrides_file(file: Path) -> Overrides:
    from meshkit_chaos.gate.load import read_overrides  # noqa: PLC0415  # start-up time

    data = read_document(file)
    loaded = read_overrides(data, path=str(file))
    if loaded.value is None:
        raise refused(loaded.problems, {str(file): data})
    return loaded.value


def log_override(entry: Override, log: Path | None, now: int) -> None:
    if log is None:
        return
    from meshkit_chaos.gate.log import GateLog  # noqa: PLC0415  # start-up time

    body = {"sentence": f"{entry.id}: {entry.scenario}, {entry.objective} {entry.accept}, by {entry.approver}"}
    sealed = GateLog(log).append("override", {**body, "override": builtins(entry)}, at=now)
    logger.info(f"log head {sealed.hash}")
