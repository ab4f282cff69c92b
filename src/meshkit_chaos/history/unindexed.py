"""Detection of stored bundles and marks that are missing from the index.

This happens after a restore, with a new database next to an old bucket, after a writer was killed, and during a write.
"""

from __future__ import annotations

from meshkit_chaos.errors import HistoryProblem
from meshkit_chaos.history.bundles import parse_name, unpack
from meshkit_chaos.history.evidence import goes_on
from meshkit_chaos.history.file_store import Store
from meshkit_chaos.history.marking import mark_named
from meshkit_chaos.history.reading import IndexReader


def unindexed_bundles(index: IndexReader, store: Store) -> list[str]:
    """Return the names of the stored bundles that the index lacks, newest first. Raises HistoryProblem.

    Pruned invocations, and earlier states of indexed ones, are left out.
    """
    there, known = store.names("runs"), index.bundles()
    others = list(filter(None, map(parse_name, sorted(there.difference(known.values()), reverse=True))))
    pruned = index.pruned() - known.keys() if others else frozenset()
    return [
        one.name for one in others if one.invocation not in pruned and not _held_by(known.get(one.invocation), one.name, store)
    ]


def unindexed_marks(index: IndexReader, store: Store) -> list[str]:
    """Return the names of the stored invalidation marks that the index lacks. Raises HistoryProblem."""
    there, known = store.names("marks"), index.mark_ids()
    return sorted(name for name in there if (mark := mark_named(name)) and mark not in known)


def _held_by(indexed: str | None, name: str, store: Store) -> bool:
    """Return whether the indexed bundle contains all the evidence of the bundle ``name``."""
    try:
        return indexed is not None and goes_on(unpack(name, store.read(name)), unpack(indexed, store.read(indexed)))
    except HistoryProblem:
        return False
