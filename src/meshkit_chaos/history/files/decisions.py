"""The file names of gate decisions, which are stored as artifacts to outlive a CI job and be pushed and pulled.

A file is named ``decisions/2026/11/<ms>-<plain|override>-<digest>.json``. This package treats its content as opaque bytes.
"""

import re
from typing import Final

from meshkit_chaos.base.clock import format_iso
from meshkit_chaos.base.errors import HistoryProblem
from meshkit_chaos.history.files.bundles import digest
from meshkit_chaos.history.stores.folder import Store

FOLDER: Final = "decisions"
_NAME: Final = re.compile(rf"{FOLDER}/\d{{4}}/\d{{2}}/(\d{{15}})-(plain|override)-([0-9a-f]{{16}})\.json")


def decided_at(name: str) -> int | None:
    """Return the time in a decision's file name, in ns, or None if it is not such a name."""
    found = _NAME.fullmatch(name)
    return int(found[1]) * 10**6 if found else None


def decision_name(data: bytes, *, at: int, override: bool) -> str:
    """Return the file name for an encoded gate decision, from its time ``at`` in ns, its use of overrides and its digest."""
    year, month = format_iso(at)[:7].split("-")
    return f"{FOLDER}/{year}/{month}/{at // 10**6:015d}-{'override' if override else 'plain'}-{digest(data)[:16]}.json"


def decision_names(store: Store) -> list[str]:
    """Return the file names of all stored decisions, oldest first. Raises HistoryProblem."""
    return sorted(filter(_NAME.fullmatch, store.names(FOLDER)))


def used_override(name: str) -> bool:
    """Return whether the file name of a stored gate decision shows that the decision involved an override."""
    return "-override-" in name


def verify_decision_file(name: str, data: bytes) -> bytes:
    """Return a decision file's bytes. Raises HistoryProblem if they do not match the digest in its name."""
    if not name.endswith(f"-{digest(data)[:16]}.json"):
        raise HistoryProblem(
            f"the decision {name} was altered: its digest differs",
            hint="run `meshkit-chaos history repair`",
        )
    return data
