"""The frozen contents of a scenario test: the simulated behaviour (``world``) and the expected result.

Times are virtual, and count from the first injection by default. Anything unspecified behaves as in a healthy system: a lost
leader is replaced after the election time, and a restarted member rejoins.
"""

from typing import Literal

from msgspec import Struct

from meshkit_chaos.scenario.environment.model import LeaderLease
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.promql import Labels

TimeOrigin = Literal["fault", "revert", "start"]
LeverBehaviour = Literal["works", "fails", "lies", "hangs"]
ProbeRequirement = Literal["mesh", "member", "leader"]
Exporter = Literal["one", "each"]
ExpectedVerdict = Literal["pass", "fail", "inconclusive", "invalid", "not-run"]
ExpectedEnvironmentState = Literal["clean", "dirty"]
OffsetQuantifier = Literal["all", "some"]
ExpectedOutcome = Literal["completed", "aborted"]

WorldValue = float | Literal["absent"]
"""The value of a simulated series, which may be NaN, or ``absent`` if the series is not exported."""
BUILT_IN_METRICS: tuple[str, ...] = ("etcd_server_has_leader", "etcd_server_is_leader", "etcd_server_leader_changes_seen_total")
"""The metrics that every simulated system exports by default."""


class WorldWindow(Struct, frozen=True, kw_only=True):
    """A period of virtual time in a scenario test, in which the simulated system misbehaves.

    It starts ``begin`` after the event ``mark`` (the injection, the revert or the run's start), and continues for ``lasting``,
    or to the end of the run if that is None. ``names`` are the affected metrics, members or probes (empty: all). With
    ``leased``, the period is extended by what remains of the leader's lease at the first injection.
    """

    begin: Duration = Duration(0)
    lasting: Duration | None = None
    mark: TimeOrigin = "fault"
    names: tuple[str, ...] = ()
    leased: bool = False

    def contains(self, now: int, event_times: dict[TimeOrigin, int]) -> bool:
        """Return whether this period of simulated time contains the time ``now`` (ns).

        ``event_times`` holds the times of the events that periods count from. The result is False until this period's event has
        occurred.
        """
        since = event_times.get(self.mark)
        if since is None or now < since + self.begin.ns:
            return False
        return self.lasting is None or now < since + self.begin.ns + self.lasting.ns


class SimulatedCrash(Struct, frozen=True, kw_only=True):
    """A simulated member crash that no fault causes.

    If ``member`` is None, it is the last member that is not the leader and has no active fault.
    """

    at: Duration
    member: str | None = None
    mark: TimeOrigin = "fault"


class HealthGauge(Struct, frozen=True, kw_only=True, tag_field="form", tag="follows"):
    """A simulated series that is ``good`` while the system is healthy, and ``bad`` while leaderless or out of order."""

    good: WorldValue
    bad: WorldValue


class LeaderGauge(Struct, frozen=True, kw_only=True, tag_field="form", tag="leads"):
    """A simulated series with the value ``leader`` on members that claim to lead, and ``others`` on the rest."""

    leader: WorldValue
    others: WorldValue


class SteppedGauge(Struct, frozen=True, kw_only=True, tag_field="form", tag="steps"):
    """A simulated series that starts at ``good``, and changes value at given times after the first injection."""

    good: WorldValue
    steps: tuple[tuple[Duration, WorldValue], ...]


class SimulatedCounter(Struct, frozen=True, kw_only=True, tag_field="form", tag="rises"):
    """A simulated counter that increases by ``good`` per second while the system is healthy, and otherwise by ``bad``."""

    good: float
    bad: float


class WorldSeries(Struct, frozen=True, kw_only=True):
    """A series in a simulated system, exported by one running member or by each.

    ``labels`` includes the metric name. If ``probe`` is set, members do not export the series: it gives the number of members
    on which that probe succeeds, or the number that each of them returns. With ``age``, the values are ages in seconds, and are
    exported as Unix timestamps.
    """

    labels: Labels
    value: HealthGauge | LeaderGauge | SteppedGauge | SimulatedCounter
    exporter: Exporter = "one"
    probe: str | None = None
    age: bool = False


class World(Struct, frozen=True, kw_only=True):
    """The simulated behaviour of the system in a scenario test.

    If ``elects`` is False, a lost leader is never replaced. With a ``lease``, ``election`` starts when the lease expires.
    """

    election: Duration | None = None
    elects: bool = True
    rejoin: Duration | None = None
    lease: LeaderLease | None = None
    out_of_order: tuple[WorldWindow, ...] = ()
    two_leaders: tuple[WorldWindow, ...] = ()
    writes_lost: tuple[WorldWindow, ...] = ()
    stale_reads: tuple[WorldWindow, ...] = ()
    retry_storm: tuple[WorldWindow, ...] = ()
    token_repeats: bool = False
    vanish: tuple[WorldWindow, ...] = ()
    not_numbers: tuple[WorldWindow, ...] = ()
    frozen: tuple[WorldWindow, ...] = ()
    scrapes_fail: tuple[WorldWindow, ...] = ()
    probes_fail: tuple[WorldWindow, ...] = ()
    deaths: tuple[SimulatedCrash, ...] = ()
    fault: LeverBehaviour = "works"
    rollback: LeverBehaviour = "works"
    roles: dict[str, tuple[str, ...]] = {}
    probes: dict[str, ProbeRequirement] = {}
    series: tuple[WorldSeries, ...] = ()


class ExpectedResult(Struct, frozen=True, kw_only=True):
    """The expected result of a scenario test. Fields that are None or empty are not checked.

    ``blamed`` lists objectives that must also have the expected ``verdict``. ``moments`` says whether the result must occur at
    all injection offsets of a cycle, or only at some.
    """

    verdict: ExpectedVerdict | None = None
    environment: ExpectedEnvironmentState | None = None
    outcome: ExpectedOutcome | None = None
    blamed: tuple[str, ...] = ()
    objectives: dict[str, ExpectedVerdict] = {}
    says: str | None = None
    moments: OffsetQuantifier | None = None


class ScenarioTest(Struct, frozen=True, kw_only=True):
    """A scenario test: simulated behaviour or a recorded run, and the expected result.

    If ``scenario`` is None, the test applies to every scenario. ``record`` is a run's directory, relative to the test file.
    ``line`` is the test's line in that file.
    """

    name: str
    scenario: str | None
    world: World
    record: str | None
    expected: ExpectedResult
    line: int


class TestFile(Struct, frozen=True, kw_only=True):
    """The frozen contents of a scenario test file. Paths are as written, relative to the file."""

    __test__ = False  # stop pytest from collecting this class

    path: str
    scenarios: str
    environment: str | None
    tests: tuple[ScenarioTest, ...]
