"""The failure cause: the signature and key by which a recurring failure is recognised.

A cause consists of a scenario, an objective, a kind and an environment class. It contains no measured value, so the same
failure, one second slower, is the same cause. ``v1`` keys are derived from these fields, and ``v2`` keys also from the branch.
Causes on the default branch use the ``v1`` key.
"""

import hashlib
from typing import Final, Literal

from msgspec import Struct

from meshkit_chaos.slo.json_codec import encode
from meshkit_chaos.verdict.failure_causes import is_cause

CauseKind = Literal[
    "missed",
    "invalid",
    "no-evidence",
    "cut-short",
    "missing",
    "not-run",
    "dirty",
    "nightly-missing",
    "gate",
]
"""The kind of a failure cause.

``missed``: there is evidence that an objective was missed. ``invalid``: an assumption was violated, for example a fault did not
take effect. ``no-evidence``: the result is inconclusive. ``cut-short``: every run crashed or was aborted. ``missing``: the
scenario was announced, but no run left a result. ``not-run``: it was rejected before it started. ``dirty``: an environment was
left dirty. ``gate``: a reason that blocks the gate.
"""
UNPROVEN_KINDS: Final[frozenset[CauseKind]] = frozenset({"invalid", "no-evidence", "cut-short", "missing", "not-run"})
"""The kinds of causes whose result is neither a pass nor a fail. They are reported only when they repeat."""
KIND_LABELS: Final[dict[CauseKind, str]] = {
    "missed": "missed",
    "invalid": "nothing was tested (invalid)",
    "no-evidence": "no evidence (inconclusive)",
    "cut-short": "interrupted",
    "missing": "no result",
    "not-run": "not run",
    "dirty": "left dirty",
    "nightly-missing": "did not run",
    "gate": "blocks",
}


class Cause(Struct, frozen=True, kw_only=True):
    """The signature of a recurring failure: its kind, environment class, scenario and objective.

    ``shared``: what a group of causes that are reported as one have in common, such as ``indicator one-leader``. For a dirty
    environment it names the cluster, because each cluster is recovered separately.
    """

    kind: CauseKind
    environment_class: str = ""
    scenario: str = ""
    objective: str = ""
    shared: str = ""

    @property
    def key(self) -> str:
        """The stable hash that identifies this cause, such as ``v1:4f2a91c07d3e5b18``."""
        parts = (self.kind, self.environment_class, self.scenario, self.objective, self.shared)
        return f"v1:{hashlib.sha256(encode(parts)).hexdigest()[:16]}"

    def key_for_branch(self, branch: str, salt: int = 0) -> str:
        """Return the stable hash that identifies this recurring failure on a git branch.

        Increase ``salt`` to get another hash if a different failure already uses this one.
        """
        parts = (self.kind, self.environment_class, self.scenario, self.objective, self.shared, branch, salt)
        return f"v2:{hashlib.sha256(encode(parts)).hexdigest()[:16]}"

    @property
    def storm(self) -> bool:
        """Whether this failure signature stands for a group of related failures (a storm) that is reported in one message."""
        return bool(self.shared) and self.kind not in ("nightly-missing", "gate", "dirty")

    @property
    def words(self) -> str:
        """The failure's signature as text for users, such as "leader-dies, one-leader: missed"."""
        about = ", ".join(part for part in (self.scenario, self.objective) if part) or self.shared or self.environment_class
        return f"{about}: {self.label}"

    @property
    def label(self) -> str:
        """The kind of failure as text for users. An objective is missed, and a check such as the rollback's fails."""
        return "failed" if is_cause(self.objective) else KIND_LABELS[self.kind]


def short_hash(*parts: object) -> str:
    """Return a 12-digit hexadecimal hash of the values."""
    return hashlib.sha256(encode(parts)).hexdigest()[:12]
