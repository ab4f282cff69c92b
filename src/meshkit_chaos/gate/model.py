"""The data model of a gate decision: whether the gate is open, why, and what would open it.

Reports show these values and the log stores them. Only the codes ``passed`` and ``waived`` are good. ``FAILURE_CODES`` mean
that the build was observed to be bad, and every other code means that evidence is missing. ``schema`` is the version of the
JSON document.
"""

from typing import Final, Literal

from msgspec import Struct

from meshkit_chaos.gate.overrides.model import Override
from meshkit_chaos.gate.policy.model import Match, Mode
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.history.projects.identity import NO_PROJECT, Project
from meshkit_chaos.verdict.model import VerdictName

ItemCode = Literal[
    "passed",
    "waived",
    "failed",
    "regression",
    "inconclusive",
    "invalid",
    "not-run",
    "missing",
    "stale",
    "other-subject",
    "other-class",
    "no-objective",
    "too-few-runs",
    "no-baseline",
    "too-few-scenarios",
    "nightly-missing",
    "not-exercised",
    "nothing-blocking",
    "subject-unknown",
]
PASSING_CODES: Final[frozenset[ItemCode]] = frozenset({"passed", "waived"})
FAILURE_CODES: Final[frozenset[ItemCode]] = frozenset({"failed", "regression"})
RejectionCode = Literal[
    "",
    "expired",
    "revoked",
    "not-yet",
    "other-subject",
    "too-broad",
    "self-approved",
    "second-renewal",
    "tested-commit",
    "unprotected",
    "bad-signature",
    "not-required",
    "unused",
    "not-run",
    "beyond",
]
OPEN, BLOCKED, UNPROVEN = 0, 1, 2
RULES: Final = {
    1: "the gate decides about one build, from the project's whole history",
    2: "the protected branch says what is required",
    3: "each required scenario needs a fresh pass of this build in each required environment",
    4: "a missing or undecided result is not a pass",
    5: "a failure stays with its build",
    6: "after a failure with `spread`, the builds that contain its change need 11 passes in a row",
    9: "the policy has turned on this further check",
}
"""The short form of each rule that can close the gate."""


class Sighting(Struct, frozen=True, kw_only=True):
    """A short reference to one scenario result in the run history: its invocation, time, verdict and build labels."""

    invocation: str
    at: int
    verdict: VerdictName
    subject: dict[str, str]


def sighting_of(result: PastScenario | None) -> Sighting | None:
    if result is None:
        return None
    return Sighting(invocation=result.invocation, at=result.at, verdict=result.verdict, subject=result.subject)


class Comparison(Struct, frozen=True, kw_only=True):
    """A comparison of one objective between the build and one earlier release.

    ``power``: the probability of detecting the policy's ``alternative``. ``least``: the smallest p-value that these runs could
    give. ``old`` and ``new``: the numbers of runs. ``worse``: the build counts as a regression.
    """

    objective: str
    kind: Literal["failures", "time"]
    release: str
    old: int
    new: int
    p: float
    level: float
    least: float
    power: float
    worse: bool
    sentence: str

    @property
    def underpowered(self) -> bool:
        """Whether there are too few runs to detect a regression, however bad the results are."""
        return self.least > self.level


class Item(Struct, frozen=True, kw_only=True):
    """One check in a gate decision, with its outcome. It is usually about one required scenario.

    If ``scenario`` is empty, the item is about a whole requirement. If ``requirement`` is empty too, it is about the policy.

    ``first_bad`` and ``last_good`` refer to the scenario in its environment class, on the branch of the newest result, if it
    passed there. ``remedy``: how to satisfy the check. ``simulated``: the item is based on a simulated environment.
    ``commands``: the commands contained in ``remedy``. ``eased``: the ways in which the build's scenario is less strict than on
    the protected branch. ``rule``: the number of the gate rule that the item does not meet, or 0. ``evidence``: the invocation
    whose result the sentence describes, which may have tested another build. ``lower_limits``: the required limits, in ns by
    objective, which that result misses although it met its own.
    """

    requirement: str
    scenario: str
    mode: Mode
    code: ItemCode
    sentence: str
    remedy: str = ""
    title: str = ""
    verdict: VerdictName | None = None
    invocation: str = ""
    at: int | None = None
    environment_class: str = ""
    first_bad: Sighting | None = None
    last_good: Sighting | None = None
    overrides: tuple[str, ...] = ()
    comparisons: tuple[Comparison, ...] = ()
    notes: tuple[str, ...] = ()
    simulated: bool = False
    eased: tuple[str, ...] = ()
    commands: tuple[str, ...] = ()
    rule: int = 0
    evidence: str = ""
    lower_limits: dict[str, int] = {}

    @property
    def blocks(self) -> bool:
        """Whether this check is in blocking mode and did not pass, so that it keeps the release gate closed."""
        return self.mode == "blocking" and self.code not in PASSING_CODES


class OverrideUse(Struct, frozen=True, kw_only=True):
    """A gate decision's report on whether one override (an approved exception) was used.

    ``refusal`` is why it was rejected, or empty if it was used. ``identity``: how the approver's identity was verified.
    """

    id: str
    scenario: str
    objective: str
    refusal: RejectionCode
    sentence: str
    identity: str = ""
    digest: str = ""


class Decision(Struct, frozen=True, kw_only=True):
    """A gate decision, with every check and its result. ``at`` is the time of the decision, in nanoseconds since the epoch.

    ``log_head``: the hash of the log entry that contains this decision; empty inside that entry, and if there is no log.
    ``limits``: the ref and commit whose scenario files set the limits. ``branch``: the branch on which the build was tested,
    unless that is the default branch, which is then named in ``default_branch``. ``committed``: the date of the build's commit,
    or 0; if the commit only merges an override, the date of the commit to release instead. ``ci_run``: the URL of the CI run
    that checked the gate. ``accepted``: the overrides that were used, in full. ``unmerged``: the commit is not on the
    policy's branch. ``project``: the project for which the gate decided.
    """

    schema: int = 1
    open: bool
    exit_code: int
    sentence: str
    at: int
    subject: dict[str, str]
    digests: dict[str, str]
    match: Match
    policy: str
    policy_digest: str
    items: tuple[Item, ...]
    overrides: tuple[OverrideUse, ...] = ()
    overrides_source: str = ""
    untested: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()
    log_head: str = ""
    limits: str = ""
    branch: str = ""
    default_branch: str = ""
    committed: int = 0
    ci_run: str = ""
    accepted: tuple[Override, ...] = ()
    unmerged: bool = False
    project: Project = NO_PROJECT
