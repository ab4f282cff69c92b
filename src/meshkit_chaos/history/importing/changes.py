"""Reads the fingerprints of edits from git, and stores those of a tested branch while git still has that branch."""

import hashlib
import re
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from itertools import groupby
from pathlib import Path
from typing import Final

from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.base.git import find_origin_default, git_output, run_git
from meshkit_chaos.history.files.changes import Change, Diff, FileEdits, encode_change
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.history.stores.folder import Store
from meshkit_chaos.history.timeline import TRUNK_NAMES, commit_hash_of
from meshkit_chaos.history.views.injection_windows import distinct_windows

_PATCH: Final = (
    *("--patch", "--unified=2", "--inter-hunk-context=0", "--diff-algorithm=myers", "--full-index", "--submodule=short"),
    *("--no-renames", "--no-relative", "--no-prefix", "--no-color", "--no-ext-diff", "--no-textconv"),
)
"""These options override the user's configuration, so that every machine computes the same fingerprints."""
_SETTINGS: Final = ("-c", "core.quotePath=false", "-c", "diff.suppressBlankEmpty=false", "--literal-pathspecs")
_MAX_PATHS: Final = 500
"""More paths might not fit on a command line."""


def store_change(store: Store, results: Sequence[PastScenario], folder: Path) -> None:
    """Store the change of an unmerged commit whose results may start or continue a series of passes."""
    if not any(distinct_windows(results)) or not results[0].context.content or not (commit := commit_hash_of(results[0])):
        return
    trunks = (name for name in TRUNK_NAMES if git_output(folder, "rev-parse", "--verify", "--quiet", f"refs/heads/{name}"))
    with suppress(UsageError):  # without a change, the gate assumes that the branch was merged
        trunk = find_origin_default(folder) or next(trunks, "")
        root = Path(git_output(folder, "rev-parse", "--show-toplevel"))
        if trunk and (change := read_change(root, commit, [trunk])) and change.steps:
            store.add(dict([encode_change(change)]))


def read_change(folder: Path, commit: str, others: Sequence[str]) -> Change | None:
    """Return what a commit has that the ``others`` lack, or None if git cannot show that. Raises UsageError."""
    if not (base := git_output(folder, "merge-base", commit, *others)):
        return None
    steps = tuple(read_commit_diffs(folder, commit, others).values())
    squashed = run_git(folder, *_SETTINGS, "diff", *_PATCH, base, commit, "--").stdout if steps else b""
    return Change(commit=commit, base=base, squashed=parse_patch(squashed), steps=steps)


def read_commit_diffs(folder: Path, commit: str, others: Sequence[str], paths: Collection[str] = ()) -> dict[str, Diff]:
    """Return the diff of each commit that ``commit`` has and the ``others`` lack, by hash. ``paths`` narrow the search."""
    options = ("--format=%x00%H", "--no-merges", "--full-history", "--no-follow", "--no-show-signature", *_PATCH)
    limits = sorted(paths) if len(paths) <= _MAX_PATHS else ()
    log = run_git(folder, *_SETTINGS, "log", *options, commit, "--not", *others, "--", *limits).stdout
    entries = (entry.partition(b"\n") for entry in re.split(rb"(?m)^\0", log)[1:])
    return {name.decode(): parse_patch(patch) for name, _, patch in entries}


def parse_patch(patch: bytes) -> Diff:
    """Return the fingerprints of a patch that has two lines of context, and no prefixes before its paths."""
    found = {}
    for part in re.split(rb"(?m)^diff --git ", patch)[1:]:
        head, *hunks = re.split(rb"(?m)^@@ .*\n", part)
        names = head.partition(b"\n")[0]
        edits = [edit for hunk in hunks for edit in _list_edits(hunk)]
        if not hunks:  # a binary or empty file, or a new mode
            edits = [FileEdits(places=(_hash(),), texts=(_hash(head.rpartition(b"..")[2]),))]
        found[names[: len(names) // 2].strip(b'"').decode(errors="replace")] = FileEdits(
            places=tuple(sorted({place for edit in edits for place in edit.places})),
            texts=tuple(sorted({text for edit in edits for text in edit.texts})),
        )
    return found


def _list_edits(hunk: bytes) -> Iterator[FileEdits]:
    """Yield each block of changed lines. A place is a removed line, or either side of an insertion point.

    A place must stay the same if another commit edits a line next to it.
    """
    lines = [line for line in hunk.split(b"\n") if line[:1] in (b" ", b"-", b"+")]
    old, position = [b"", b"", *(line[1:].strip() for line in lines if not line.startswith(b"+")), b"", b""], 2
    for is_context, group in groupby(lines, key=lambda line: line.startswith(b" ")):
        block = list(group)
        start, position = position, position + sum(not line.startswith(b"+") for line in block)
        if is_context:
            continue
        places = [old[index : index + 1] for index in range(start, position)]
        places = places or [[*old[start - 2 : start], b"<"], [b">", *old[start : start + 2]]]
        places = list(filter(_is_distinctive, places)) or [old[start - 2 : position + 2]]
        text = [line[:1] + line[1:].strip() for line in [line for line in block if line.startswith(b"+")] or block]
        yield FileEdits(places=tuple(_hash(*place) for place in places), texts=(_hash(*text),) * _is_distinctive(text))


def _is_distinctive(lines: Sequence[bytes]) -> bool:
    """Return whether any line has a word. Many unrelated changes touch a blank line or a bracket."""
    return any(re.search(rb"\w", line) for line in lines)


def _hash(*lines: bytes) -> str:
    return hashlib.sha256(b"\n".join(lines)).hexdigest()[:12]
