"""Add overrides, revocations and voided runs to the overrides file.

Writers wait for each other, so that no entry is lost, and each entry is on disk before its writer continues. An entry that
would make the file invalid is rejected. If an entry cannot be inserted, the file stays unchanged and the error shows the text
to paste.
"""

import fcntl
import json
import os
import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from meshkit_chaos.base.encodings import as_utf8
from meshkit_chaos.base.errors import ChaosError, UsageError
from meshkit_chaos.base.logs import logger
from meshkit_chaos.gate.overrides.model import Override, Overrides
from meshkit_chaos.history.projects.identity import detect_project
from meshkit_chaos.scenario.input_files import build_document_error, read_document
from meshkit_chaos.scenario.project.lookup import current_project
from meshkit_chaos.slo.json_codec import to_plain_data
lazy from meshkit_chaos.gate.log.audit import GateLog, read_log
lazy from meshkit_chaos.gate.overrides.renewals import (
    count_renewals,
    lacks_second_approver,
    list_logged_overrides,
    with_history,
)
lazy from meshkit_chaos.gate.policy.loader import load_overrides
lazy from meshkit_chaos.gate.policy.model import is_protected_branch
lazy from meshkit_chaos.gate.reading import read_policy, read_timeline
lazy from meshkit_chaos.scenario.yaml.insertion import append_under_key
lazy from meshkit_chaos.scenario.yaml.parser import parse_yaml


def append_entries(
    file: Path, key: str, *entries: dict[str, Any], check: Callable[[Overrides], None] | None = None
) -> Overrides:
    """Append entries to the list ``key`` of the overrides file if the file stays valid, and return its new content.

    ``check`` is called after each entry, and can raise an error to prevent the write. Raises DocumentError and UsageError.
    """
    try:
        with _lock_directory(file.parent) as folder:
            text = _read_text_strictly(file) if file.exists() else "version: 1\noverrides: []\n"
            for entry in entries:
                text, added = _insert_entry(file, text, entry, key)
                if check is not None:
                    check(added)
            _replace_atomically(file, text, folder)
    except OSError as error:
        raise UsageError(
            f"{file} cannot be written: {error.strerror}", hint="choose a file in a directory that you can write to"
        ) from error
    return added


@contextmanager
def _lock_directory(folder: Path) -> Iterator[int]:
    """Lock a directory, and provide its descriptor. The overrides file cannot be locked, because it is replaced."""
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield descriptor
    finally:
        os.close(descriptor)


def _insert_entry(file: Path, original: str, entry: dict[str, Any], key: str) -> tuple[str, Overrides]:
    existing = load_overrides(original.encode(), path=str(file))
    if existing.value is None:
        raise build_document_error(existing.errors, {str(file): original.encode()})
    try:
        if (root := parse_yaml(original.encode(), path="").root) and isinstance(root.data, dict) and key not in root.data:
            original = f"{original.rstrip()}\n{key}: []\n"
        text = append_under_key(original, key, _format_list_item(entry))
    except ValueError as error:
        hint = f"nothing was written; add this to `{key}` by hand:\n{_format_list_item(entry)}"
        raise UsageError(f"{file}: {error}", hint=hint.rstrip()) from None
    loaded = load_overrides(text.encode(), path=str(file))
    if loaded.value is None:
        raise build_document_error(loaded.errors, {str(file): text.encode()})
    return text, loaded.value


def _read_text_strictly(file: Path) -> str:
    """Read a file as text, raising UsageError for invalid bytes so that rewriting it cannot corrupt other entries."""
    try:
        return as_utf8(read_document(file)).decode("utf-8")
    except UnicodeDecodeError as error:
        hint = "save the file as UTF-8; the gate cannot read it as it is"
        raise UsageError(
            f"{file} is not UTF-8 text: byte {error.start} is {error.object[error.start]:#04x}", hint=hint
        ) from error


def _replace_atomically(file: Path, text: str, directory_fd: int) -> None:
    """Replace a file's content atomically and sync it to disk, keeping its permissions."""
    file = file.resolve()  # keep a symbolic link intact
    temporary = file.with_name(f".{file.name}.new")
    with temporary.open("w", encoding="utf-8", newline="") as stream:
        stream.write(text)
        stream.flush()
        os.fsync(stream.fileno())
    if file.exists():
        shutil.copymode(file, temporary)
    temporary.replace(file)
    os.fsync(directory_fd)


def _format_list_item(entry: dict[str, Any]) -> str:
    """Format an entry as an item of a YAML block list. Values are written as JSON, so they cannot inject YAML."""
    lines = [f"{key}: {json.dumps(value, ensure_ascii=False)}" for key, value in entry.items()]
    return "- " + "\n  ".join(lines) + "\n"


def require_second_approver(overrides: Overrides, path: Path, log: Path | None) -> None:
    """Raise UsageError if the gate would reject the newest override as a renewal without a second approver."""
    try:
        protects: Callable[[str], bool] = read_policy(current_project().policy_file, None).reviews
    except ChaosError:
        protects = is_protected_branch
    written = [read_timeline(ref, path) for ref in ("HEAD", "refs/remotes/origin/HEAD")]
    file = with_history(overrides, written, [list_logged_overrides(read_log(log).entries, detect_project())], protects)
    if lacks_second_approver(file, newest := file.entries[-1]):
        raise UsageError(
            f"this is renewal {count_renewals(file, newest)} of the override for {newest.scenario}, {newest.objective} "
            "(deleted overrides count too)",
            hint="add --second-approver with a third person"
            + ("" if "branch" in newest.subject else "; if the override is for another branch, add --subject branch=… instead"),
        )


def log_override(entry: Override, log: Path | None, now: int) -> None:
    """Append a new override to the gate log if there is one, and print the log's new head hash."""
    if log is None:
        return
    body = {"sentence": f"{entry.id}: {entry.scenario}, {entry.objective} {entry.accept}, by {entry.approver}"}
    logged = GateLog(log).append("override", {**body, "override": to_plain_data(entry)}, at=now)
    logger.info(f"log head {logged.hash}")
