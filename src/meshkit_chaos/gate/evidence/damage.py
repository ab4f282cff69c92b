"""The check that neither damage nor an outdated index hides a result that counts against the build (rule 1)."""

from collections.abc import Iterator
from typing import Final

from msgspec import structs

from meshkit_chaos.base.errors import ChaosError
from meshkit_chaos.gate.decision.evaluate import close_decision
from meshkit_chaos.gate.decision.voids import format_void_command
from meshkit_chaos.gate.evidence.sources import Sources
from meshkit_chaos.gate.model import Decision
from meshkit_chaos.history.files.decisions import decision_names, used_override
from meshkit_chaos.history.files.inventory import (
    StoredFiles,
    find_damage,
    find_unsound_bundles,
    unindexed_bundles,
    unindexed_marks,
)
from meshkit_chaos.history.files.records import PASSED
from meshkit_chaos.history.index.reader import IndexReader
from meshkit_chaos.history.remote.selection import UNKNOWN_RESULT, read_pull_status
from meshkit_chaos.history.retry import HistoryAway
from meshkit_chaos.history.stores.folder import Store, read_files

MAX_UNINDEXED_BUNDLES: Final = 500
"""The most unindexed bundles that are read. This is more than concurrent writers can have in progress."""
_REBUILD: Final = "run `meshkit-chaos history rebuild` to update it"
_REPAIR: Final = "store an intact copy of the results, or run `meshkit-chaos history repair`"
_Problem = tuple[str, str]
"""A sentence and its remedy."""


class HistoryCheck:
    """The state of a history's files. Create it before deciding, so that no concurrent import escapes both."""

    def __init__(self, index: IndexReader, store: Store, *, accepts_partial: bool) -> None:
        self._index, self._store, self._accepts_partial = index, store, accepts_partial
        self.unlisted: ChaosError | None = None
        try:
            self._files = StoredFiles.list_results(store)
            self._bundles, self._marks = unindexed_bundles(index, self._files), unindexed_marks(index, store)
        except ChaosError as error:
            self.unlisted = error

    def apply(self, decision: Decision, sources: Sources) -> Decision:
        """Close the gate for the first problem. Other unindexed results only add a note, because imports overlap."""
        if self.unlisted and not isinstance(self.unlisted, HistoryAway):
            return _add_note(decision, f"could not check whether the history index is up to date: {self.unlisted.message}")
        try:
            if self.unlisted:
                raise self.unlisted  # the store can go away at any step
            problem = next(self._find_damage(sources), None) or next(self._find_unindexed(sources, decision), None)
        except HistoryAway as error:
            problem = f"the evidence store is unreachable: {error.message}", "try again later"
        if problem:
            return close_decision(decision, *problem)
        if count := len(self._bundles) + len(self._marks):
            note = f"the history index is missing {count} of the files in {self._store.where}; unless an import is in progress"
            return _add_note(decision, f"{note}, {_REBUILD}")
        return decision

    def _find_damage(self, sources: Sources) -> Iterator[_Problem]:
        subject, files, status = sources.subject, self._files, read_pull_status(self._store)
        if status.failure:
            yield status.failure, "make sure that `meshkit-chaos history pull` works, and try again"
        for damage in status.damage:
            if not damage.commit or sources.has_commit_key(damage.commit):
                yield f"the history is damaged: {damage.why}", _REPAIR
        for lost in (one for one in files.lost.values() if one.outcome != PASSED and not sources.is_voided(one.invocation)):
            if (not subject.commit or sources.has_commit_key(lost.commit)) and self._index.bundle_of(lost.invocation) is None:
                sentence = f"the invocation {lost.invocation} did not pass, and its results are lost"
                yield sentence, f"import its results again, or void it: {format_void_command(lost.invocation)}"
        own = {one.invocation for one in sources.candidates if subject.is_concerned_by(one)}
        bundles = [name for name in map(self._index.bundle_of, sorted(own)) if name in files.known]
        options = " ".join(f"--commit {commit}" for commit in sources.commits)
        for name in bundles if status.is_partial and not self._accepts_partial else ():
            if name not in files.bundles and name not in files.dropped:
                yield f"the bundle {name} was not pulled", f"run `meshkit-chaos history pull` with {options}"
        unsound = find_unsound_bundles(files, bundles, may_be_missing=status.is_partial)
        yield from ((f"the history is damaged: {why}", _REPAIR) for _, why in unsound)
        # A decision that used an override counts its renewals, and may be the only record of a revocation.
        checked = [
            *sorted(files.bundles.intersection(bundles).difference(files.dropped)),
            *filter(used_override, decision_names(self._store)),
        ]
        reasons = filter(None, (find_damage(*file) for file in read_files(self._store, checked)))
        yield from ((f"the history is damaged: {why}", _REPAIR) for why in reasons)

    def _find_unindexed(self, sources: Sources, decision: Decision) -> Iterator[_Problem]:
        if not decision.open:
            return
        for name in self._marks:
            yield f"the history index is missing the invalidation record of a run ({name})", _REBUILD
        if len(self._bundles) > MAX_UNINDEXED_BUNDLES:
            yield (
                f"the history index is missing {len(self._bundles)} invocations that are stored in {self._store.where}",
                _REBUILD,
            )
        subject, counts_nights = sources.subject, any(one.failures is not None for one in sources.policy.requirements)
        for name in self._bundles:
            if (record := self._files.load_record(name)) is None:
                yield f"the history is damaged: {UNKNOWN_RESULT}: {name}", _REPAIR
            for result in record.scenarios if record else ():
                where = f"{result.scenario}: {result.verdict}, invocation {result.invocation}"
                if result.verdict != "pass" and (subject.is_concerned_by(result) or sources.has_content_of(result)):
                    yield f"the history index is missing a result of this build ({where})", _REBUILD
                if result.verdict == "fail" and (counts_nights or any(run.spread for run in result.runs)):
                    yield f"the history index is missing a failure that may also count against this build ({where})", _REBUILD


def _add_note(decision: Decision, note: str) -> Decision:
    return structs.replace(decision, notes=(*decision.notes, note))
