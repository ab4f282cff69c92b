"""What lies among the artifacts and is missing from the index.

That is so after a restore, in a new database beside an old bucket, after a writer was killed, and while one writes.
"""

from __future__ import annotations

from meshkit_chaos.errors import HistoryProblem
from meshkit_chaos.history.bundles import parse_name, unpack
from meshkit_chaos.history.evidence import goes_on
from meshkit_chaos.history.file_store import Store
from meshkit_chaos.history.marking import mark_named
from meshkit_chaos.history.reading import IndexReader


def unindexed_bundles(index: IndexReader, store: Store) -> list[str]:
    """Their names, newest first; not what was pruned, nor earlier states of what is known. Raises HistoryProblem."""
    there, known = store.names("runs"), index.bundles()
    others = list(filter(None, map(parse_name, sorted(there.difference(known.values()), reverse=True))))
    pruned = index.pruned() - known.keys() if others else frozenset()
    return [
        one.name for one in others if one.invocation not in pruned and not _held_by(known.get(one.invocation), one.name, store)
    ]


def unindexed_marks(index: IndexReader, store: Store) -> list[str]:
    """Their names. Raises HistoryProblem."""
    there, known = store.names("marks"), index.mark_ids()
    return sorted(name for name in there if (mark := mark_named(name)) and mark not in known)


def _held_by(indexed: str | None, name: str, store: Store) -> bool:
    try:
        return indexed is not None and goes_on(unpack(name, store.read(name)), unpack(indexed, store.read(indexed)))
    except HistoryProblem:
        return False
