"""Assigns version numbers to a history, and tracks which invocations changed between two versions.

The ``state`` callback is cheap and is called every time. ``changed`` is called only when the state differs. Unrelated writes to
the same database change the state but no invocation, and do not create a version.
"""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable, Hashable
from typing import Final

from meshkit_chaos.history.changed_invocation_tracking import ChangeCursor, ChangeSet

_MAX_VERSIONS: Final = 64
"""The number of versions whose changes are remembered. Since any older version, anything may have changed."""


class HistoryVersions:
    """A thread-safe version counter for one history, which also records the invocations changed in each version."""

    def __init__(self, state: Callable[[], Hashable], changed: Callable[[ChangeCursor | None], ChangeSet]) -> None:
        self._state, self._changed = state, changed
        self._lock = threading.Lock()
        self._last_state: Hashable = None
        self._cursor: ChangeCursor | None = None
        self._version = 0
        self._changes: deque[frozenset[str] | None] = deque(maxlen=_MAX_VERSIONS)

    def now(self) -> int:
        """Return the history's current version number, first incrementing it if any invocation has changed.

        Anything that is read from the history after this call is at least as new.
        """
        state = self._state()
        with self._lock:
            if self._cursor is None or state != self._last_state:
                changed = self._changed(self._cursor)
                if changed.invocations is None or changed.invocations:
                    self._version += 1
                    self._changes.append(changed.invocations)
                self._cursor, self._last_state = changed.moment, state
            return self._version

    def since(self, version: int) -> frozenset[str] | None:
        """Return a superset of the invocations that changed since a version, or None if any may have changed."""
        with self._lock:
            count = self._version - version
            if count > len(self._changes):
                return None
            names: frozenset[str] = frozenset()
            for changed in list(self._changes)[len(self._changes) - count :]:
                if changed is None:
                    return None
                names |= changed
            return names


def assume_all_changed(since: ChangeCursor | None) -> ChangeSet:
    """Report that any invocation may have changed. This is the default for a history that cannot track changes."""
    del since
    return ChangeSet(moment=ChangeCursor(watch=0, form="", seen=""), invocations=None)
