"""Detection of stored bundles and marks that are missing from the index.

This happens after a restore, with a new database next to an old bucket, after a writer was killed, and during a write.
"""

from __future__ import annotations

from meshkit_chaos.errors import HistoryProblem
from meshkit_chaos.history.evidence_archives import parse_bundle_name, unpack_bundle
from meshkit_chaos.history.evidence_file_classification import is_continuation
from meshkit_chaos.history.file_store import Store
from meshkit_chaos.history.index_reader import IndexReader
from meshkit_chaos.history.run_invalidations import parse_mark_id


def unindexed_bundles(index: IndexReader, store: Store) -> list[str]:
    """Return the names of the stored evidence archives that the history's index lacks, newest first.

    Pruned invocations, and earlier states of indexed ones, are left out. Raises HistoryProblem.
    """
    stored, known = store.names("runs"), index.bundles()
    others = list(filter(None, map(parse_bundle_name, sorted(stored.difference(known.values()), reverse=True))))
    pruned = index.pruned_invocations() - known.keys() if others else frozenset()
    return [
        one.name
        for one in others
        if one.invocation not in pruned and not _is_contained_in(known.get(one.invocation), one.name, store)
    ]


def unindexed_marks(index: IndexReader, store: Store) -> list[str]:
    """Return the names of the stored run invalidation records that the history's index lacks. Raises HistoryProblem."""
    stored, known = store.names("marks"), index.mark_ids()
    return sorted(name for name in stored if (mark := parse_mark_id(name)) and mark not in known)


def _is_contained_in(indexed: str | None, name: str, store: Store) -> bool:
    """Return whether the evidence archive ``indexed`` contains everything that is in the archive ``name``."""
    try:
        return indexed is not None and is_continuation(
            unpack_bundle(name, store.read(name)), unpack_bundle(indexed, store.read(indexed))
        )
    except HistoryProblem:
        return False
