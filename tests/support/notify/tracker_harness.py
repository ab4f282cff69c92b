"""Shared setup for issue tracker tests: sample notifications about one cause, and each sender connected to its fake."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from meshkit_chaos.base.clock import Clock, ManualClock
from meshkit_chaos.environments.sampling.servers.requests import SourceSecrets
from meshkit_chaos.notify.channels.context import SenderContext
from meshkit_chaos.notify.channels.github.issue_tracker import GitHubIssues
from meshkit_chaos.notify.channels.jira.issue_tracker import Jira
from meshkit_chaos.notify.channels.protocol import Sender
from meshkit_chaos.notify.channels.transport import ServerReach
from meshkit_chaos.notify.messages.content import Fact, Link, Message, Point, Section, Trend
from meshkit_chaos.notify.model import Delivered, Delivery, FailureStatus, NotifyAction, Occasion, SendOutcome, Ticket
from meshkit_chaos.notify.routes.settings import NotifyRules, Owner
from meshkit_chaos.scenario.environment.settings import SecretRef
from meshkit_chaos.slo import Duration
from tests.support.notify.fake_github import FakeGitHub
from tests.support.notify.fake_jira import FakeJira
from tests.support.notify.threaded_server import Fault, FaultyHandler, serve_in_thread

SECOND = 10**9
DAY = 86_400 * SECOND
START = 1_767_225_600 * SECOND
TOKEN = "ghp_verysecrettoken"
CAUSE = "leader-killed · new leader within 5s · missed · etcd-lab"
USER = "bot@acme.example"
OWNERS = (Owner(name="mesh-team", github="octocat", jira="acc-mesh"), Owner(name="core", github="acme/core"))
OCCASIONS: dict[FailureStatus, Occasion] = {"failing": "first-failure", "changed": "changed", "clean": "recovered"}


def make_message(**changes: object) -> Message:
    """Build a sample failure message, with ``changes`` applied to its fields."""
    fields: dict[str, object] = {
        "title": "leader-killed: no new leader within 5s",
        "lead": "After its leader was killed, the mesh had none for 9.2s; at most 5s are allowed.",
        "tone": "bad",
        "facts": (
            Fact(label="commit", value="4f2a91c"),
            Fact(label="first bad", value="4f2a91c"),
            Fact(label="last good", value="0b1e77d"),
        ),
        "sections": (Section(heading="What failed", points=(Point(text="new leader: 9.2s, at most 5s", tone="bad"),)),),
        "trend": Trend(label="new leader", values=(1.2, 1.4, None, 9.2), limit=5.0),
        "command": "meshkit-chaos run --scenario leader-killed --seed 7",
        "links": (Link(text="the run", url="https://ci.example/runs/7"),),
        "cause": CAUSE,
        "mention": ("mesh-team",),
    }
    return Message(**{**fields, **changes})  # type: ignore[arg-type]  # tests pass arbitrary fields


def make_action(
    number: int, wish: FailureStatus = "failing", *, at: int = START, clean: int = 0, flapping: bool = False, **told: object
) -> NotifyAction:
    """Build the ``number``-th notification about the sample cause. The same number gives the same key."""
    ticket = Ticket(wish=wish, failed_at=at, clean=clean, flapping=flapping, owner="mesh-team", labels=("module:leadership",))
    return NotifyAction(
        key=f"tracker/{CAUSE}/{number}",
        channel="tracker",
        thread=CAUSE,
        occasion=OCCASIONS[wish],
        message=make_message(**told),
        reason="the route everything sends failures of leader-killed here",
        at=at,
        ticket=ticket,
    )


@dataclass(slots=True, kw_only=True)
class TrackerHarness[Fake: (FakeGitHub, FakeJira)]:
    """A sender, its fake tracker, a clock that both share, and the record of earlier deliveries."""

    sender: Sender
    fake: Fake
    faulty: FaultyHandler
    clock: ManualClock
    thread: list[Delivery] = field(default_factory=list)

    def send(self, sent: NotifyAction, *faults: Fault | None, thread: Sequence[Delivery] | None = None) -> SendOutcome:
        """Send an action once and record a successful delivery.

        ``faults`` apply to the next requests, and None means no fault.
        """
        self.faulty.faults = list(faults)  # type: ignore[arg-type]  # None means no fault
        outcome = self.sender.send(sent, self.thread if thread is None else thread)
        if isinstance(outcome, Delivered):
            self.thread.append(Delivery(action=sent, state="delivered", attempts=1, receipt=outcome.receipt))
        return outcome

    def did(self, sent: NotifyAction, *faults: Fault | None) -> str:
        """Send an action, assert that it was delivered, and return the operation in its receipt."""
        outcome = self.send(sent, *faults)
        assert isinstance(outcome, Delivered), outcome
        return outcome.receipt.did

    def days(self, count: float) -> int:
        """Advance the clock by ``count`` days and return the new wall-clock time."""
        self.clock.advance_to(self.clock.monotonic_ns() + round(count * DAY))
        return self.clock.wall_ns()


def _sender_context(folder: Path, clock: Clock, rules: NotifyRules | None) -> SenderContext:
    secrets = SourceSecrets(folder=folder, variables={"TOKEN": TOKEN})
    return SenderContext(secrets=secrets, clock=clock, folder=folder, rules=rules or NotifyRules(), owners=OWNERS)


@contextmanager
def github(
    folder: Path, *, timeout: str = "10s", rules: NotifyRules | None = None, lag: str = "1m", **fake: object
) -> Iterator[TrackerHarness]:
    """Yield a harness with a GitHub Issues sender and a fake GitHub that can inject faults."""
    clock = ManualClock(wall_ns=START)
    service = FakeGitHub(token=TOKEN, wall=clock.wall_ns, **fake)  # type: ignore[arg-type]  # tests pass arbitrary fields
    faulty = FaultyHandler(service)
    with serve_in_thread(faulty) as url:
        settings = GitHubIssues(
            id="tracker",
            repository="acme/mesh",
            token=SecretRef(env="TOKEN"),
            api=url,
            lag=Duration.parse(lag),
            reach=ServerReach(timeout=Duration.parse(timeout)),
        )
        sender = settings.open(_sender_context(folder, clock, rules))
        yield TrackerHarness(sender=sender, fake=service, faulty=faulty, clock=clock)


@contextmanager
def jira(
    folder: Path,
    *,
    timeout: str = "10s",
    rules: NotifyRules | None = None,
    settings: dict[str, str] | None = None,
    **fake: object,
) -> Iterator[TrackerHarness[FakeJira]]:
    """Yield a harness with a Jira sender and a fake Jira that can inject faults. ``settings`` overrides channel settings."""
    clock = ManualClock(wall_ns=START)
    service = FakeJira(user=USER, token=TOKEN, wall=clock.wall_ns, **fake)  # type: ignore[arg-type]  # tests pass arbitrary fields
    faulty = FaultyHandler(service)
    with serve_in_thread(faulty) as url:
        fields = {"project": "MESH", "issue_type": "Bug", "user": USER, **(settings or {})}
        fields["api"] = f"{url}{fields['api']}" if "api" in fields else ""
        reach = ServerReach(timeout=Duration.parse(timeout))
        channel = Jira(id="tracker", site=url, token=SecretRef(env="TOKEN"), reach=reach, **fields)
        sender = channel.open(_sender_context(folder, clock, rules))
        yield TrackerHarness(sender=sender, fake=service, faulty=faulty, clock=clock)
