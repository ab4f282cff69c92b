"""Gate decisions that are stored in the history, for counting renewals and for the dashboard.

They never open a gate, because every runner can write to the history. An override that is read from here can only make a later
override need a second approver.
"""

from collections.abc import Iterable, Sequence
from functools import lru_cache, partial
from typing import Final

import msgspec
from msgspec import structs

from meshkit_chaos.base.errors import ChaosError, HistoryProblem
from meshkit_chaos.gate.log.audit import LogEntry
from meshkit_chaos.gate.model import Decision
from meshkit_chaos.gate.overrides.model import Override
from meshkit_chaos.gate.overrides.validation import REVOKED_PREFIX
from meshkit_chaos.history.files.decisions import decision_name, decision_names, used_override, verify_decision_file
from meshkit_chaos.history.stores.folder import Store
from meshkit_chaos.slo.json_codec import decode, encode, to_plain_data

_MAX_DECISIONS: Final = 300


def store_decision(store: Store, decision: Decision) -> str:
    """Store a decision and return its file name. Storing it twice keeps one copy. Raises ChaosError."""
    data = encode(structs.replace(decision, log_head=""))
    name = decision_name(data, at=decision.at, override=bool(decision.accepted or find_revocations([decision])))
    store.add({name: data})
    return name


def read_decision(store: Store, name: str) -> Decision | None:
    """Read a stored decision, or return None for an invalid file. Raises HistoryProblem if the store cannot be read."""
    data = store.read(name)
    try:
        decision = decode(verify_decision_file(name, data), Decision)
    except HistoryProblem, msgspec.MsgspecError, ValueError:
        return None
    instants = (decision.at, *(at for entry in decision.accepted for at in (entry.created, entry.expires)))
    return decision if all(0 <= at < 2**63 for at in instants) else None


class StoredDecisions:
    """A reader of stored decisions that caches each file, for the dashboard's repeated requests."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._read = lru_cache(maxsize=4 * _MAX_DECISIONS)(partial(read_decision, store))

    def newest(self) -> tuple[Decision, ...]:
        """Return the newest decisions and the newest that used an override, oldest first. Empty if they cannot be read."""
        try:
            names = decision_names(self._store)
            chosen = {*names[-_MAX_DECISIONS:], *list(filter(used_override, names))[-_MAX_DECISIONS:]}
            return tuple(filter(None, map(self._read, sorted(chosen))))
        except ChaosError:
            return ()


def used_overrides(decisions: Iterable[Decision]) -> tuple[Override, ...]:
    """Return each override that the decisions used, once, in order of creation."""
    found = {entry.digest: entry for decision in decisions for entry in decision.accepted}
    return tuple(sorted(found.values(), key=lambda entry: entry.created))


def merge_stored_decisions(entries: Sequence[LogEntry], decisions: Iterable[Decision]) -> tuple[LogEntry, ...]:
    """Return a log's entries with the stored decisions that it lacks, which have no hash, oldest first."""
    logged = {entry.at for entry in entries if entry.kind == "decision"}
    lacking = (one for one in decisions if one.at not in logged)
    added = [
        LogEntry(seq=seq, at=one.at, kind="decision", body=to_plain_data(one), before="")
        for seq, one in enumerate(lacking, len(entries))
    ]
    return tuple(sorted((*entries, *added), key=lambda entry: entry.at)) if added else tuple(entries)


def read_override_decisions(store: Store) -> list[Decision]:
    """Read the stored decisions that used an override or saw a revocation. Raises ChaosError."""
    return list(filter(None, (read_decision(store, name) for name in filter(used_override, decision_names(store)))))


def find_revocations(decisions: Iterable[Decision]) -> dict[str, str]:
    """Return the revocations that decisions saw, by the override's digest. Their branch may have been deleted since."""
    uses = (use for decision in decisions for use in decision.overrides)
    return {use.digest: use.sentence.removeprefix(REVOKED_PREFIX) for use in uses if use.refusal == "revoked" and use.digest}
