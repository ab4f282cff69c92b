"""The choice of a commit in the history by any of its names: a full or abbreviated hash, a tag or a branch."""

from pathlib import Path

from meshkit_chaos.gate.evidence.commits import full_hash
from meshkit_chaos.history.model import HistoryReader
from meshkit_chaos.history.timeline import is_same_commit


def with_stored_commit(history: HistoryReader, labels: dict[str, str]) -> dict[str, str]:
    """Return build labels with the commit spelled as in the history. A name that matches several commits stays as it is."""
    if not (name := labels.get("commit")):
        return labels
    stored = dict.fromkeys(invocation.subject.get("commit", "") for invocation in history.invocations())
    if name in stored:
        return labels
    commit = full_hash(name, Path()) or name
    matches = [label for label in stored if is_same_commit(label, commit)]
    is_unique = matches and all(is_same_commit(label, max(matches, key=len)) for label in matches)
    return labels | {"commit": matches[0]} if is_unique else labels
