"""The data model of overrides: approved exceptions for results that did not pass.

An override accepts one value of one objective of one scenario, for one commit or digest, until it expires. It never replaces
evidence: the scenario must have run.
"""

import hashlib
import unicodedata
from functools import cached_property
from typing import Final, Literal

from msgspec import UNSET, Struct, UnsetType, structs

from meshkit_chaos.base.formatting import format_count
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.json_codec import encode

ProofKind = Literal["review", "environment", "signature", "none"]
MAX_OVERRIDE_DURATION: Final = Duration.parse("90d")
SIGNATURE_NAMESPACE: Final = "meshkit-chaos-override"
"""The SSH signature namespace. A signature that was made for another purpose does not count."""


class Accepted(Struct, frozen=True, kw_only=True):
    """The worst result that an override accepts. Exactly one field is set: the longest recovery time, the number of
    failed runs, or the number of failed nights.
    """

    within: Duration | None = None
    failing_runs: int | None = None
    failing_nights: int | UnsetType = UNSET  # not None, which would change the digests and signatures of existing overrides

    @property
    def kind(self) -> str:
        return "within" if self.within is not None else "failing_runs" if self.failing_nights is UNSET else "failing_nights"

    def __str__(self) -> str:
        if self.within is not None:
            return f"up to {self.within}"
        if self.failing_nights is not UNSET:
            return f"up to {format_count(self.failing_nights, 'failing night')}"
        return f"up to {format_count(self.failing_runs or 0, 'failing run')}"


class Proof(Struct, frozen=True, kw_only=True):
    """Evidence of who approved a gate override.

    ``reference`` is the pull request, the approval record or the armoured SSH signature.
    """

    kind: ProofKind = "none"
    reference: str = ""


class Override(Struct, frozen=True, kw_only=True, dict=True):
    """An approved exception that lets one build pass the gate although it missed one objective.

    ``subject`` contains ``commit`` or ``digest``, and may contain more labels. ``created`` and ``expires`` are nanoseconds
    since the epoch. ``renewal``: in a decision, the number of earlier overrides that this one renews.
    """

    id: str
    subject: dict[str, str]
    scenario: str
    objective: str
    accept: Accepted
    reason: str
    ticket: str
    author: str
    approver: str
    created: int
    expires: int
    second_approver: str = ""
    proof: Proof = Proof()
    renewal: int = 0

    def statement(self) -> bytes:
        """Return the bytes that an approver signs: every field except the proof and the renewal count."""
        return encode(structs.replace(self, proof=Proof(), renewal=0))

    @cached_property
    def digest(self) -> str:
        return hashlib.sha256(self.statement()).hexdigest()


class Void(Struct, frozen=True, kw_only=True):
    """The statement of two people that a run was spoiled. ``run`` is the id of a run, an invocation or an announcement."""

    run: str
    reason: str
    author: str
    approver: str


class OverrideRecord(Struct, frozen=True, kw_only=True):
    """A summary of an override that is or once was in the file, used to count renewals.

    ``branch``: the protected branch that it applies to; empty for any branch.
    """

    scenario: str
    objective: str
    digest: str
    created: int
    expires: int
    branch: str = ""
    pipeline_run: str = ""
    """The CI run that approved the override, and its build. All attempts of that run count as one override."""
    written: dict[int, int] = {}
    """For the file and each of its git histories, the position at which the override first appears."""
    used: dict[int, int] = {}
    """The same for each series of past decisions. They show when an override was used, but not when it was written."""


class Overrides(Struct, frozen=True, kw_only=True):
    """The content of an overrides file, and where it was read from.

    ``source``: a description of the location. ``commit``: the commit that it was read at; empty if unknown. ``protected``: it
    was read from a ref that the caller named as protected. ``branch``: that protected branch. ``instead``: a description of the
    unprotected place that it was read from instead. ``reviewed``: the digests of the entries on the protected branch, if the
    file has additional ones. ``revoked``: by id, who revoked an override and why. ``seen``: all overrides that are known to
    have ever been in the file.
    """

    entries: tuple[Override, ...] = ()
    voids: tuple[Void, ...] = ()
    source: str = ""
    commit: str = ""
    protected: bool = False
    branch: str = ""
    instead: str = ""
    reviewed: frozenset[str] | None = None
    revoked: dict[str, str] = {}
    partial_clone: bool = False
    """The clone does not fetch every branch that could hold a revocation."""
    seen: tuple[OverrideRecord, ...] = ()

    def is_approved(self, entry: Override) -> bool:
        """Return whether an override was reviewed on the protected branch, or approved in the CI run that reads it."""
        return self.reviewed is None or entry.digest in self.reviewed or entry.proof.kind == "environment"


class SignatureCheck(Struct, frozen=True, kw_only=True):
    """The result of verifying an override's signature. ``signer`` is set if the signature is valid."""

    override: str
    signer: str = ""
    problem: str = ""


def is_glob(name: str) -> bool:
    return bool(set("*?[") & set(name))


def lacks_build_identity(entry: Override) -> bool:
    return not {"commit", "digest"} & entry.subject.keys()


def is_too_broad(entry: Override) -> bool:
    """Return whether an override covers more than one objective, scenario or build, or lasts too long."""
    globs = is_glob(entry.scenario) or is_glob(entry.objective)
    return globs or lacks_build_identity(entry) or entry.expires - entry.created > MAX_OVERRIDE_DURATION.ns


def is_same_person(name: str, other: str) -> bool:
    """Return whether two names are equal, ignoring case, Unicode form, extra spaces and invisible characters."""
    return _normalise_name(name) == _normalise_name(other)


def _normalise_name(name: str) -> str:
    visible = (
        letter for letter in unicodedata.normalize("NFKC", name) if unicodedata.category(letter) not in _IGNORED_CATEGORIES
    )
    return " ".join("".join(visible).casefold().split())


_IGNORED_CATEGORIES: Final = frozenset({"Cc", "Cf", "Mn", "Me"})
"""The Unicode categories of control, format and combining characters, which can make one name look like two."""


def has_second_approver(entry: Override) -> bool:
    """Return whether an override has a second approver who is neither its author nor its first approver."""
    return not any(is_same_person(entry.second_approver, other) for other in ("", entry.author, entry.approver))
