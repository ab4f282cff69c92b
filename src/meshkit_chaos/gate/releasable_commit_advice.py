"""Advice on which commit to release after an override was merged.

The merge moves the tip of the branch, but the override applies to the commit before it.
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Final

from msgspec import structs

from meshkit_chaos.gate.candidate_build_matching import Subject
from meshkit_chaos.gate.commit_name_resolution import differs_only_in
from meshkit_chaos.gate.decision_data_model import Decision
from meshkit_chaos.gate.override_data_model import Overrides

_MAX_CANDIDATES: Final = 5


def with_releasable_commit(
    decision: Decision, subject: Subject, overrides: Overrides, file: Path, decide: Callable[[Subject], Decision]
) -> Decision:
    """Advise releasing another commit if the gate is closed for this build, but open for that commit.

    The two commits must differ only in the overrides ``file``, as they do after an override was merged.
    """
    if decision.open or not subject.given_commit:
        return decision
    current = (entry for entry in reversed(overrides.entries) if entry.expires > decision.at)
    for commit in list(dict.fromkeys(entry.subject.get("commit", "") for entry in current))[:_MAX_CANDIDATES]:
        other = structs.replace(subject, pairs=subject.pairs | {"commit": commit})
        if differs_only_in(file, commit, subject.commit) and (releasable := decide(other)).open:
            remedy = f"release commit {commit} instead: the gate is open for it, and it differs only in {file}"
            items = (structs.replace(one, remedy=remedy, commands=()) if one.blocks else one for one in decision.items)
            return structs.replace(decision, items=tuple(items), committed=releasable.committed)
    return decision
