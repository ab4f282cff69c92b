"""Whether a build contains a change that did not reach it by ancestry, but by a rebase, a squash or a cherry-pick (rule 6)."""

from collections.abc import Collection, Iterable, Mapping

from meshkit_chaos.history.files.changes import Change, Diff


def find_carriers(change: Change, paths: Collection[str], commits: Mapping[str, Diff]) -> set[str]:
    """Return the commits that make one of a change's edits in these files, or that edit the same lines.

    Nothing shows which edit failed, so any of them is enough. The lines count because a branch may fix an edit before a squash.
    """
    diffs = (change.squashed, *change.steps)
    marks = _list_texts(diffs, paths) | _list_places(diffs, paths)
    return {name for name, diff in commits.items() if marks & (_list_texts([diff], paths) | _list_places([diff], paths))}


def is_merged(change: Change, paths: Collection[str], commits: Mapping[str, Diff]) -> bool:
    """Return whether the commits make all of a change's edits in these files, squashed or step by step."""
    made = _list_texts(commits.values(), paths)
    return any(set() < _list_texts(diffs, paths) <= made for diffs in ([change.squashed], change.steps))


def _list_texts(diffs: Iterable[Diff], paths: Collection[str]) -> set[tuple[str, str]]:
    return {(path, text) for diff in diffs for path, edits in diff.items() if path in paths for text in edits.texts}


def _list_places(diffs: Iterable[Diff], paths: Collection[str]) -> set[tuple[str, str]]:
    return {(path, place) for diff in diffs for path, edits in diff.items() if path in paths for place in edits.places}
