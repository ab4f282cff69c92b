"""Stores the trials of one bisect search on disk, and synchronizes them with other machines.

Each trial is a file that is written once, atomically. A search can therefore be killed at any time, and several machines can
add to a directory, a bucket or a git branch in any order. Trials of different searches have different prefixes and never mix.
"""

from __future__ import annotations

import hashlib
from collections.abc import Container, Iterable, Iterator
from pathlib import Path

import msgspec

from meshkit_chaos.bisect.commit_run_results import CommitTrial
from meshkit_chaos.errors import JournalDamaged
from meshkit_chaos.history.file_store import FileStore, FolderStore, read_files, require_content
from meshkit_chaos.json_codec import decode, encode


class TrialStore:
    """The on-disk store of the results of all runs (trials) that one bisect search has made on its commits.

    ``question`` holds everything that determines what a run of a commit shows, and identifies the search. Runs of commits that
    are not in ``commits`` are ignored.
    """

    def __init__(self, folder: Path, *, question: object, commits: Container[str]) -> None:
        self._store, self._commits = FolderStore(folder), commits
        self._prefix = f"bisect-{hashlib.sha256(encode(question)).hexdigest()[:16]}/"
        self._trials = dict(_load_trials(self._store, self._list_trial_files(self._store)))

    @property
    def trials(self) -> list[CommitTrial]:
        """The stored results of the runs of the commits in this bisect search, oldest first."""
        return [trial for _, trial in sorted(self._trials.items()) if trial.commit in self._commits]

    def add(self, trial: CommitTrial) -> None:
        self._save_locally(f"{self._prefix}{trial.id}.json", trial)

    def sync_with(self, shared: FileStore) -> None:
        """Copy the results of a bisect search's runs to and from a store that machines share, so that both have all of them.

        Raises HistoryProblem or JournalDamaged.
        """
        remote = self._list_trial_files(shared)
        for name, trial in _load_trials(shared, remote - self._trials.keys()):
            self._save_locally(name, trial)
        if local_only := self._trials.keys() - remote:
            shared.add({name: encode(self._trials[name]) for name in local_only})

    def _save_locally(self, name: str, trial: CommitTrial) -> None:
        """Write the result of one run of a commit to the local directory under this file name, and keep it in memory."""
        self._store.add({name: encode(trial)})
        self._trials[name] = trial

    def _list_trial_files(self, store: FileStore) -> set[str]:
        """Return the names of the files in a store that hold run results of this bisect search."""
        return {name for name in store.names() if name.startswith(self._prefix)}


def _load_trials(store: FileStore, names: Iterable[str]) -> Iterator[tuple[str, CommitTrial]]:
    """Yield the name of each file with the result of the run that it holds. Raises JournalDamaged if a file is invalid."""
    for name, content in read_files(store, sorted(names)):
        try:
            yield name, decode(require_content(content), CommitTrial)
        except (msgspec.MsgspecError, ValueError) as error:
            hint = "delete that file; the search then continues without that run"
            raise JournalDamaged(f"{store.where}/{name} is not a valid bisect run: {error}", hint=hint) from error
