"""In-memory setup for testing which notifications are sent: nightly results, routes and a simulated outbox."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from typing import Any

from msgspec import structs

from meshkit_chaos.gate.policy.schema import parse_instant_ns
from meshkit_chaos.history.in_memory import MemoryHistory
from meshkit_chaos.history.model import PastInvocation, PastObjective, PastRun, PastScenario, RunContext
from meshkit_chaos.notify.decisions.jobs import NO_JOBS, ProjectJobs
from meshkit_chaos.notify.decisions.results import decide_notifications
from meshkit_chaos.notify.model import Delivery, DeliveryState, NotifyAction, Receipt
from meshkit_chaos.notify.routes.loader import load_routing
from meshkit_chaos.notify.routes.model import Routing
from meshkit_chaos.verdict.model import EnvironmentName, OutcomeName, VerdictName

DAY = 24 * 3600 * 10**9
SECOND = 10**9
START = parse_instant_ns("2026-10-01T02:00:00Z")
CHANNELS = """
  - {id: chat, slack: {channel: C1, token: {env: A}}}
  - {id: issues, github: {repository: mesh/meshkit, token: {env: B}}}
"""


def make_routing(
    rules: str = "{}",
    *,
    routes: str = "[{id: all, to: [chat, issues]}]",
    channels: str = CHANNELS,
    more: str = "",
) -> Routing:
    """Load a valid routes file. By default, everything goes to one chat channel and one issue tracker."""
    text = f"version: 1\nproject: MeshKit\nchannels:{channels}\nroutes: {routes}\nrules: {rules}\n{more}"
    loaded = load_routing(text.encode(), path="chaos-notify.yaml")
    assert loaded.value is not None, loaded.problems
    return loaded.value


@dataclass(frozen=True)
class ScenarioSpec:
    """The result that a scenario should have in one simulated invocation: its verdict and the objectives it missed."""

    scenario: str
    verdict: VerdictName = "pass"
    missed: tuple[str, ...] = ("converge",)
    module: str = "leadership"
    environment: EnvironmentName = "clean"
    environment_class: str = "lab-1"
    severity: str = "high"
    owner: str = "mesh-team"
    runs: int = 1
    outcome: OutcomeName = "completed"
    indicator: str = "one-leader"
    invalidated: str = ""
    was: str = ""
    plan: str = "p"
    file: str = ""
    env: str = ""
    shard: str = ""
    took: int = 1
    limit: int = 5
    objectives: tuple[str, ...] = ("converge", "stay")
    informational_misses: tuple[str, ...] = ()


def make_past_scenario(shown: ScenarioSpec, *, invocation: str, at: int, subject: dict[str, str]) -> PastScenario:
    """Build the history record for a ``ScenarioSpec``."""
    names = shown.objectives
    verdicts: dict[str, VerdictName] = {
        name: ("fail" if name in shown.missed else "pass") if shown.verdict == "fail" else shown.verdict for name in names
    }
    runs = tuple(_make_run(shown, number, verdicts, invocation=invocation, at=at) for number in range(1, shown.runs + 1))
    options = tuple(word for pair in (("--file", shown.file), ("--env", shown.env)) if pair[1] for word in pair)
    return PastScenario(
        invocation=invocation,
        scenario=shown.scenario,
        title=f"About {shown.scenario}",
        verdict=shown.verdict,
        sentence=f"the run is {shown.verdict}",
        at=at,
        subject=subject,
        environment=shown.environment,
        environment_class=shown.environment_class,
        severity=shown.severity,
        owner=shown.owner,
        modules=(shown.module,) if shown.module else (),
        objectives=verdicts if runs else {},
        runs=runs,
        was=shown.was,
        context=RunContext(options=options, settings="s" if options else "", shard=shown.shard),
    )


def _make_run(shown: ScenarioSpec, number: int, verdicts: dict[str, VerdictName], *, invocation: str, at: int) -> PastRun:
    times = {"pass": (shown.took * SECOND, (shown.took + 1) * SECOND), "fail": (8 * SECOND, 9 * SECOND)}
    objectives = tuple(
        PastObjective(
            name=name,
            verdict=verdict,
            sentence=f"{name} took {'8 s' if verdict == 'fail' else '1 s'}, the limit is 5 s",
            indicator=shown.indicator,
            lo=times.get(verdict, (None, None))[0],
            hi=times.get(verdict, (None, None))[1],
            limit=shown.limit * SECOND,
            informational=name in shown.informational_misses,
        )
        for name, verdict in (verdicts | dict.fromkeys(shown.informational_misses, "fail")).items()
    )
    return PastRun(
        run=f"{invocation}-{shown.scenario}-{number}",
        number=number,
        verdict=shown.verdict,
        outcome=shown.outcome,
        environment=shown.environment,
        started=at,
        ended=at + 60 * SECOND,
        environment_class=shown.environment_class,
        plan_digest=shown.plan,
        journal_digest="j",
        seed=4711,
        tool="0",
        objectives=objectives,
        invalidated=shown.invalidated,
    )


@dataclass
class NotifySimulator:
    """A sequence of invocations whose notifications are decided and delivered at once. ``told`` is the outbox."""

    routing: Routing = field(default_factory=make_routing)
    history: MemoryHistory = field(default_factory=MemoryHistory)
    told: list[Delivery] = field(default_factory=list)
    count: int = 0
    jobs: ProjectJobs = NO_JOBS

    def night(self, day: float, *shown: ScenarioSpec, **changes: Any) -> tuple[NotifyAction, ...]:
        """Add one invocation on the given day, then decide and deliver its notifications."""
        return self.decided(*self.came(day, *shown, **changes))

    def came(
        self, day: float, *shown: ScenarioSpec, branch: str = "main", name: str = "", **subject: str
    ) -> tuple[PastInvocation, tuple[PastScenario, ...]]:
        """Add one invocation on the given day to the history, without deciding on notifications."""
        self.count += 1
        at = START + int(day * DAY)
        named = name or f"I{self.count:05}"
        pairs = {"branch": branch, "commit": f"{int(day):012x}{self.count:04x}", **subject}
        results = tuple(make_past_scenario(one, invocation=named, at=at, subject=pairs) for one in shown)
        verdicts = {one.verdict for one in results if one.counts}
        verdict: VerdictName = "fail" if "fail" in verdicts else "pass" if verdicts == {"pass"} else "inconclusive"
        invocation = PastInvocation(
            invocation=named,
            at=at,
            subject=pairs,
            verdict=verdict,
            environment="dirty" if any(one.environment == "dirty" for one in results) else "clean",
            sentence=f"{len(results)} scenarios",
            tool="0",
            file_digest="f",
            announced=tuple(one.scenario for one in results),
        )
        self.history.add(invocation, results)
        return invocation, results

    def decided(
        self, invocation: PastInvocation, results: Sequence[PastScenario], *, later: int = 1800 * SECOND
    ) -> tuple[NotifyAction, ...]:
        """Decide on an invocation's notifications, add them to the outbox and deliver the ones that are due."""
        now = invocation.at + later
        self.deliver(now)
        actions = decide_notifications(
            invocation, results, history=self.history, deliveries=self.told, routing=self.routing, now=now, jobs=self.jobs
        )
        self.take(actions)
        self.deliver(now)
        return actions

    def take(self, actions: Iterable[NotifyAction]) -> None:
        """Enqueue actions as the outbox does: each key is written once, and replaced messages that are
        pending are superseded.
        """
        for action in actions:
            if any(one.action.key == action.key for one in self.told):
                continue
            gone = set(action.replaces)
            self.told = [
                structs.replace(one, state="superseded") if one.action.key in gone and one.state == "pending" else one
                for one in self.told
            ]
            self.told.append(Delivery(action=action, state="pending"))

    def deliver(
        self, now: int, *, state: DeliveryState = "delivered", only: Callable[[NotifyAction], bool] = lambda action: True
    ) -> None:
        """Move the pending messages that are due to ``state``."""
        self.told = [
            structs.replace(one, state=state, attempts=1, tried_at=now, settled_at=now, receipt=Receipt(did="sent"))
            if one.state == "pending" and one.action.not_before <= now and only(one.action)
            else one
            for one in self.told
        ]

    def sent(self, channel: str = "", occasion: str = "") -> list[NotifyAction]:
        """Return the delivered actions, optionally filtered by channel and occasion."""
        return [
            one.action
            for one in self.told
            if one.state == "delivered" and channel in ("", one.action.channel) and occasion in ("", one.action.occasion)
        ]


def occasions(actions: Iterable[NotifyAction], channel: str = "chat") -> list[str]:
    return [one.occasion for one in actions if one.channel == channel]
