"""The types of verdicts and findings, and the exit code of a verdict.

Within one run, the order is ``not-run > invalid > fail > inconclusive > pass``. Adding a finding never improves a verdict, and
a run without findings is inconclusive.
"""

from collections.abc import Iterable
from typing import Final, Literal

from msgspec import UNSET, Struct, UnsetType

VerdictName = Literal["pass", "fail", "inconclusive", "invalid", "not-run"]
OutcomeName = Literal["completed", "aborted", "crashed", "not-run"]
EnvironmentName = Literal["clean", "dirty", "unknown", "untouched"]
FailureSource = Literal["mesh", "fault", "open"]
FindingAbout = Literal["objective", "assumption", "outcome", "environment"]

_RANK: Final[dict[VerdictName, int]] = {"pass": 0, "inconclusive": 1, "fail": 2, "invalid": 3, "not-run": 4}


def worst_verdict(verdicts: Iterable[VerdictName]) -> VerdictName:
    """Return the worst of the verdicts, or ``inconclusive`` if there are none."""
    return max(verdicts, key=_RANK.__getitem__, default="inconclusive")


class Measurement(Struct, frozen=True, kw_only=True):
    """A recovery time, as the interval ``[lo, hi]`` in nanoseconds.

    If ``hi`` is None, the time is only known to be more than ``lo``. ``resolution``: the longest gap between two samples that
    bounds the interval. ``window``: the first and last instant that were evaluated. ``onset``: the first bad sample after the
    injection. ``recovered``: the interval ``(last bad, first good]`` that contains the recovery, in monotonic nanoseconds.
    ``lost``: the total bad time, in nanoseconds.
    """

    lo: int
    hi: int | None
    limit: int
    resolution: int
    window: tuple[int, int]
    onset: int | None = None
    recovered: tuple[int, int] | None = None
    flaps: int = 0
    lost: int = 0
    overshoot: float | None = None


class Share(Struct, frozen=True, kw_only=True):
    """How long an indicator was bad during a phase of a run, as measured for a ``stay`` objective, in nanoseconds.

    It holds the observed time, the bad time beyond what is tolerated, the unknown time, and the longest outage. ``bad`` assumes
    that each sample holds until the next one. The true bad time is between ``least`` (if all unknown time was good) and
    ``most`` (if all of it was bad).
    """

    observed: int
    bad: int
    unknown: int
    longest: int
    allowed: float
    least: int = 0
    most: int = 0


class WitnessOperation(Struct, frozen=True, kw_only=True):
    """One of the operations that prove an anomaly, with its monotonic times in ns. ``end`` is None if it never completed.

    ``wrong`` is False if the operation only completes the proof.
    """

    description: str
    start: int
    end: int | None
    wrong: bool = True


class HistoryFacts(Struct, frozen=True, kw_only=True):
    """What the check of a workload's history found. ``anomalies`` counts the violations of each kind.

    ``lost_for``: the time from the first lost write to the last, in ns; None if that amount does not decide the verdict.
    ``may_lose``: the objective's limit for it. ``untested``: a message on what a pass does not cover, or an empty string.
    """

    operations: int
    acknowledged: int
    anomalies: dict[str, int]
    lost_for: int | None
    may_lose: int
    witness: tuple[WitnessOperation, ...]
    untested: str = ""


class RequestFacts(Struct, frozen=True, kw_only=True):
    """How many requests a load ``sent`` in an objective's period, and how many ``failed``.

    ``latency``: the objective's percentile in ns; None if it has none, or if that request did not succeed.
    """

    sent: int
    failed: int
    latency: int | None = None


class Finding(Struct, frozen=True, kw_only=True):
    """The result of one check or objective. ``sentence`` is a message for people, and may be reworded. ``evidence`` lists the
    ``seq`` numbers of journal entries. ``invariant`` marks an ``always`` objective. ``growth`` is the factor that an
    ``amplification`` objective measured.

    Two fields say why a finding is inconclusive. ``excused``: it missed its limit, but trouble in the test setup can have cost
    this many ns, which is enough to explain the miss. ``lacks_evidence``: data is missing, and another run may supply it.
    """

    about: FindingAbout
    id: str
    verdict: VerdictName
    sentence: str
    hint: str = ""
    evidence: tuple[int, ...] = ()
    indicator: str = ""
    informational: bool = False
    measured: Measurement | None = None
    share: Share | None = None
    history: HistoryFacts | UnsetType = UNSET
    requests: RequestFacts | UnsetType = UNSET
    growth: float | UnsetType = UNSET
    invariant: bool | UnsetType = UNSET
    excused: int | UnsetType = UNSET
    lacks_evidence: bool | UnsetType = UNSET


class Verdict(Struct, frozen=True, kw_only=True):
    """The verdict of one run. The same journal always gives the same bytes, so it contains no evaluation time and no absolute
    path.

    ``what_if``: the run was evaluated with thresholds other than the recorded ones; such a verdict is never stored in the
    history. ``variables``: the environment's variables; ``given`` names those set by ``--var``. ``moment``: the planned
    injection offset of the first fault, within a window of ``spread``, both in nanoseconds; None if every run injects right
    after the baseline. ``aimed``: the user chose that offset. ``control``: this is a control run without faults, which does not
    count towards the scenario's verdict. ``upgraded_from``: each member's digest in the old version of an upgrade;
    ``binaries`` then has the new version. ``busy``: the machine was short of a resource, or the runner or gateway stalled.
    """

    schema: int = 1
    run: str
    scenario: str
    title: str
    verdict: VerdictName
    outcome: OutcomeName
    environment: EnvironmentName
    findings: tuple[Finding, ...]
    what_if: bool = False
    repeat: int = 0
    severity: str = "medium"
    owner: str = ""
    modules: tuple[str, ...] = ()
    tags: tuple[str, ...] = ()
    subject: dict[str, str] = {}
    environment_class: str = ""
    binaries: dict[str, str] = {}
    seed: int = 0
    tool: str = ""
    journal_digest: str = ""
    variables: dict[str, str] = {}
    given: tuple[str, ...] = ()
    moment: int | None = None
    spread: int | None = None
    aimed: bool = False
    control: bool = False
    upgraded_from: dict[str, str] | UnsetType = UNSET
    busy: bool | UnsetType = UNSET


class Blame(Struct, frozen=True, kw_only=True):
    """Whether the faults caused the failures of one objective, according to control runs without faults.

    ``doing`` is ``mesh`` if the system also fails without faults, ``fault`` if the faults cause the failures, or ``open`` if
    that is unclear. The counts give the failures among runs that passed or failed, with and without faults.
    """

    objective: str
    doing: FailureSource
    failures: int
    runs: int
    control_failures: int
    control_runs: int
    sentence: str


class Strike(Struct, frozen=True, kw_only=True):
    """One run's injection offset (its delay after the baseline), verdict and recovery time, in nanoseconds.

    If ``lo`` is None, no time was measured. If only ``hi`` is None, the time is more than ``lo``.
    """

    run: str
    moment: int
    verdict: VerdictName
    lo: int | None = None
    hi: int | None = None


class Strikes(Struct, frozen=True, kw_only=True):
    """How the runs of a scenario covered the window of possible injection times, ordered by offset in that window.

    Only runs that passed or failed count. ``objective``: the objective whose times are listed, with its ``limit``. ``missed``:
    the longest part of the window without an injection. ``depends``: whether the recovery time depends on the offset, at a
    significance level of 1 %. ``sentence``: a summary for people.
    """

    window: int
    strikes: tuple[Strike, ...]
    objective: str
    limit: int
    missed: tuple[int, int]
    depends: bool
    sentence: str


class Repetition(Struct, frozen=True, kw_only=True):
    """The combined verdict of the repeated runs of one scenario. ``objectives`` maps each objective to its combined verdict.

    ``struck``: the injection offsets that the runs covered, if the scenario has a ``spread``. ``blame``: for each objective
    that failed, the comparison with control runs, if there were any. It does not change any verdict.
    """

    scenario: str
    title: str
    verdict: VerdictName
    sentence: str
    runs: tuple[str, ...]
    flaky: bool = False
    objectives: dict[str, VerdictName] = {}
    severity: str = "medium"
    owner: str = ""
    struck: Strikes | None = None
    blame: tuple[Blame, ...] = ()


class InvocationVerdict(Struct, frozen=True, kw_only=True):
    """The verdict of one ``meshkit-chaos run`` command, with every selected scenario and all of its runs.

    ``controls``: control runs without faults. They do not affect any verdict, and only show whether the faults caused a
    failure.
    """

    schema: int = 1
    invocation: str
    verdict: VerdictName
    environment: EnvironmentName
    sentence: str
    subject: dict[str, str]
    scenarios: tuple[Repetition, ...]
    runs: tuple[Verdict, ...]
    what_if: bool = False
    controls: tuple[Verdict, ...] = ()


# Maps a verdict to an exit code. In order of precedence: 3 dirty environment, 1 fail, 2 undecided, 0 pass.
#
# An internal error (5) ranks between 3 and 1. It is not a verdict, and `cli/app.py` handles it.

PASS, FAIL, UNDECIDED, DIRTY = 0, 1, 2, 3


def exit_code(verdict: InvocationVerdict | Verdict) -> int:
    """Return a command's exit code for a verdict. Usage errors (4) occur before there is a verdict."""
    if verdict.environment == "dirty":
        return DIRTY
    if verdict.verdict == "fail":
        return FAIL
    return PASS if verdict.verdict == "pass" else UNDECIDED
