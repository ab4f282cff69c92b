"""Detection of stored bundles and marks that are missing from the index.

This happens after a restore, with a new database next to an old bucket, after a writer was killed, and during a write.
"""

from __future__ import annotations

from meshkit_chaos.history.evidence_archives import invocation_of
from meshkit_chaos.history.file_store import Store
from meshkit_chaos.history.index_reader import IndexReader
from meshkit_chaos.history.run_invalidations import parse_mark_id
from meshkit_chaos.history.stored_files import StoredFiles


def unindexed_bundles(index: IndexReader, files: StoredFiles) -> list[str]:
    """Return the bundles whose results the index lacks, newest first. A copy that the indexed one outranks is left out."""
    indexed = index.bundles()
    others = sorted(files.known.difference(indexed.values()), reverse=True)
    pruned = index.pruned_invocations() - indexed.keys() if others else frozenset()

    def is_outranked(name: str) -> bool:
        if (counted := indexed.get(invocation_of(name))) is None:
            return False
        record, best = files.load_record(name), files.load_record(counted)
        return record is not None and best is not None and record.rank < best.rank

    return [name for name in others if invocation_of(name) not in pruned and not is_outranked(name)]


def unindexed_marks(index: IndexReader, store: Store) -> list[str]:
    """Return the names of the stored run invalidation records that the history's index lacks. Raises HistoryProblem."""
    stored, known = store.names("marks"), index.mark_ids()
    return sorted(name for name in stored if (mark := parse_mark_id(name)) and mark not in known)
