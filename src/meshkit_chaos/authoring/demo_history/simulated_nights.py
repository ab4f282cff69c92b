"""The script of ``demo --history``: which build each night tests, and how the simulated system behaves in each run.

The script contains three regressions, and the docs show how to find each: a sudden slowdown that stays within its limit, a
gradual slowdown that exceeds it, and a rare failure that becomes frequent. It also contains flaky runs, nights without
evidence, a night that starts with an unhealthy system, missing nights, and a release branch without the regressions. Every
random value is determined by the night, the scenario and the repeat, so all generated histories are equal except for dates and
ids.

``meshkit-chaos run`` knows nothing of this script. It reproduces a run's verdict from the seed: see ``choose_run_seed``.
"""

import hashlib
import itertools
from typing import Final

from msgspec import Struct

from meshkit_chaos.plan import Plan
from meshkit_chaos.plan.targets import choose_targets
from meshkit_chaos.scenario.testing.model import World, WorldWindow
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.journal.executables import BinaryFacts

NIGHT_COUNT: Final = 90
MISSING_NIGHTS: Final = frozenset({23, 24, 57, 79})
"""The nights on which the CI runner was down and nothing ran."""
VERSION_1_1_NIGHT: Final = 45
VERSION_1_2_NIGHT: Final = 60
"""The night on which main becomes version 1.2, and 1.1 becomes a release branch."""
RELEASE_NIGHTS: Final = (61, 65, 69, 73, 77, 81, 85, 88)
"""The nights on which the release branch is also tested."""
STEP_CHANGE_BUILD, GRADUAL_CHANGE_BUILD, FLAKY_BUILD = 62, 50, 70
"""Leaders are replaced twice as late; rebalancing takes 3 % longer each night; the replica fails every other time."""
OVERRIDE_NIGHT: Final = 84
"""The night whose build receives an override for its slower rebalancing."""
SCRAPE_FAILURES: Final = {12: "death-is-gossiped", 39: "shards-find-owners", 66: "leader-paused"}
"""The scenario whose scrapes fail during the fault, by night."""
SPLIT_BRAINS: Final = {31: "leader-killed"}
"""The scenario that starts with two leaders before any fault is injected, by night."""
RECEIVER_OUTAGE_NIGHT: Final = 85
"""The night on which the notification receivers are unavailable for some minutes."""
REJECTION_NIGHT: Final = 79
"""The night on which the on-call receiver rejects its messages."""
_SECOND: Final = 10**9
_TYPICAL_RECOVERY_S: Final = {
    "leader-killed": 1.2,
    "leader-paused": 1.3,
    "death-is-gossiped": 1.1,
    "shards-find-owners": 2.6,
    "rebalanced-after-restart": 3.0,
    "replica-catches-up": 1.4,
}
_LIMITS_S: Final = {"rebalanced-after-restart": 8, "replica-catches-up": 4}
"""The limits of the scenarios that can fail, as in the scenario file."""
_PASSING_TARGET, _FAILING_TARGET = "node-1", "node-3"


class Night(Struct, frozen=True, kw_only=True):
    """One simulated nightly run of one branch, in the demo history.

    ``number`` counts the days from 0 for the oldest. ``build`` is the number of the day whose main-branch code is tested.
    """

    number: int
    build: int
    version: str
    commit: str
    branch: str = "main"

    @property
    def name(self) -> str:
        """The name of this nightly run's results directory."""
        return f"{self.number:03}-{'main' if self.branch == 'main' else 'release'}"

    @property
    def subject(self) -> dict[str, str]:
        """The labels that identify the build under test: its version, commit and branch."""
        return {"version": self.version, "commit": self.commit, "branch": self.branch}


def list_nights(count: int = NIGHT_COUNT) -> tuple[Night, ...]:
    """Return the demo's simulated nightly runs of the last ``count`` days, oldest first."""
    first = NIGHT_COUNT - count
    nights = [
        night for number in range(first, NIGHT_COUNT) if number not in MISSING_NIGHTS for night in _build_nightly_runs(number)
    ]
    return tuple(nights)


def _build_nightly_runs(number: int) -> tuple[Night, ...]:
    """Return the simulated nightly runs of the day with this number: main, and on some days the release branch."""
    version = "1.0" if number < VERSION_1_1_NIGHT else "1.1" if number < VERSION_1_2_NIGHT else "1.2"
    main = Night(number=number, build=number, version=version, commit=fake_commit_hash(number))
    if number not in RELEASE_NIGHTS:
        return (main,)
    release_commit = fake_commit_hash(number, "release/1.1")
    return (main, Night(number=number, build=VERSION_1_2_NIGHT - 1, version="1.1", commit=release_commit, branch="release/1.1"))


def fake_commit_hash(number: int, branch: str = "main") -> str:
    """Return a deterministic, made-up commit hash for a branch in the simulated nightly run with this number."""
    label = f"night {number}" if branch == "main" else f"night {number} of {branch}"
    return hashlib.sha1(label.encode(), usedforsecurity=False).hexdigest()


def describe_binary(night: Night) -> BinaryFacts:
    """Return the made-up binary of a night's build. It grows a little with every build, and by 2 MB with version 1.1."""
    size = 24_000_000 + 9_000 * night.build + round(8_000 * _pseudo_random(night, "size", 1))
    return BinaryFacts(
        name="mesh",
        path="out/mesh",
        digest=hashlib.sha256(night.commit.encode()).hexdigest(),
        size=size + (2_000_000 if night.build >= VERSION_1_1_NIGHT else 0),
        format="elf",
        binary_class="native",
        executable=True,
    )


def build_world(night: Night, scenario: str, repeat: int) -> World:
    """Return the simulated system's behaviour for one run, including how long it takes to recover from the fault."""
    recovery_s = recovery_seconds(night, scenario, repeat)
    outage = (WorldWindow(lasting=Duration(round(recovery_s * _SECOND))),)
    main = night.branch == "main"
    return World(
        election=Duration(round(recovery_s * _SECOND)),
        out_of_order=outage,
        scrapes_fail=(WorldWindow(lasting=Duration(20 * _SECOND)),)
        if main and SCRAPE_FAILURES.get(night.number) == scenario
        else (),
        two_leaders=(WorldWindow(mark="start"),) if main and SPLIT_BRAINS.get(night.number) == scenario else (),
    )


def recovery_seconds(night: Night, scenario: str, repeat: int) -> float:
    """Return how long the simulated system takes to recover from the fault of one run."""
    recovery_s = _TYPICAL_RECOVERY_S[scenario] * (0.85 + 0.3 * _pseudo_random(night, scenario, repeat))
    if scenario in ("leader-killed", "leader-paused") and night.build >= STEP_CHANGE_BUILD:
        recovery_s *= 2
    if scenario == "rebalanced-after-restart" and night.build >= GRADUAL_CHANGE_BUILD:
        recovery_s *= 1.03 ** (night.build - GRADUAL_CHANGE_BUILD)
    if scenario == "replica-catches-up" and _should_replica_fail(night, repeat):
        recovery_s = 5.5
    return recovery_s


def choose_run_seed(night: Night, plan: Plan, repeat: int) -> int:
    """Return a seed with which the unscripted simulation gives the verdict that the script gives this run.

    The seed chooses the fault's target, and the scenario file explains how the target decides the verdict.
    """
    scenario = plan.scenario
    if scenario.id not in _LIMITS_S:
        return plan.seed
    fails = recovery_seconds(night, scenario.id, repeat) > _LIMITS_S[scenario.id]
    wanted = (_FAILING_TARGET if fails else _PASSING_TARGET,)

    def hits_wanted(seed: int) -> bool:
        return choose_targets((_PASSING_TARGET, _FAILING_TARGET), count=1, seed=seed, node=plan.nodes[0].id) == wanted

    # The command that reproduces a run also runs the scenario's repeats, each with the next seed.
    seeds = itertools.count(1000 * night.number + 100 * repeat)
    return next(seed for seed in seeds if all(map(hits_wanted, range(seed, seed + scenario.repeats.up_to))))


def _should_replica_fail(night: Night, repeat: int) -> bool:
    """Return whether the flaky replica scenario fails in this run: 8% of runs at first, and 50% after its regression."""
    return _pseudo_random(night, "fails", repeat) < (0.5 if night.build >= FLAKY_BUILD else 0.08)


def _pseudo_random(night: Night, label: str, repeat: int) -> float:
    """Return a pseudo-random number from 0 to 1 that depends only on the arguments."""
    branch_suffix = "" if night.branch == "main" else f" {night.branch}"
    digest = hashlib.sha256(f"{night.number} {label} {repeat}{branch_suffix}".encode()).digest()
    return int.from_bytes(digest[:8]) / 2**64
