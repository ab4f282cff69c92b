"""Shared setup for channel tests: a sample message for each occasion, and each sender connected to its fake service."""

import json
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Literal

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.environments.network.loopback_server import Handler, HttpResponse, Request
from meshkit_chaos.environments.sampling.servers.requests import SourceSecrets
from meshkit_chaos.notify.channels.alertmanager.sender import Alertmanager
from meshkit_chaos.notify.channels.context import SenderContext
from meshkit_chaos.notify.channels.mail.sender import Email
from meshkit_chaos.notify.channels.protocol import Sender
from meshkit_chaos.notify.channels.settings import Channel
from meshkit_chaos.notify.channels.slack.sender import SlackBot
from meshkit_chaos.notify.channels.slack_webhook.sender import SlackWebhook
from meshkit_chaos.notify.channels.teams.sender import Teams
from meshkit_chaos.notify.channels.transport import ServerReach
from meshkit_chaos.notify.channels.webhook.sender import Webhook
from meshkit_chaos.notify.messages.content import Fact, Link, Message, Point, Section, Trend
from meshkit_chaos.notify.model import Delivered, Delivery, NotifyAction, Occasion, SendOutcome
from meshkit_chaos.notify.routes.settings import Owner
from meshkit_chaos.scenario.environment.settings import SecretRef
from meshkit_chaos.slo import Duration
from tests.support.notify.fake_slack import FakeSlack
from tests.support.notify.fake_teams import FakeTeams
from tests.support.notify.threaded_server import Fault, FaultyHandler, serve_in_thread
from tests.support.notify.webhook_receiver import Receiver

Kind = Literal["slack", "slack-webhook", "teams", "webhook", "alertmanager"]
HTTP_KINDS: tuple[Kind, ...] = ("slack", "slack-webhook", "teams", "webhook", "alertmanager")
START = 1_767_225_600 * 10**9
SECRET = "a-secret-that-both-know"
OWNERS = (
    Owner(name="mesh-team", slack="S0MESHTEAM", email="mesh@acme.example", teams="mesh@acme.example"),
    Owner(name="jo", slack="U0JO", email="jo@acme.example", teams="11111111-2222-3333-4444-555555555555"),
    Owner(name="nobody", slack="@channel", teams="everybody"),
)
CAUSE = "v1:5f0c91d2a4e87b36"
NIGHTLY_THREAD = "night:2026-01-01:main"

_FACTS = (
    Fact(label="commit", value="4f2a91c"),
    Fact(label="branch", value="main"),
    Fact(label="environment", value="kind, 5 members"),
    Fact(label="last good", value="0b1e77d, 2025-12-31 02:00Z"),
)
_LINKS = (
    Link(text="report", url="https://chaos.acme.example/01KG/report.html"),
    Link(text="what changed", url="https://git.acme.example/mesh/compare/0b1e77d...4f2a91c"),
)
_TREND = Trend(label="new leader", values=(1.2, 1.4, None, 1.3, 1.2, 9.2), limit=5.0)
_COMMAND = "meshkit-chaos run chaos-scenarios.yaml --scenario leader-killed --seed 7"
_MISSED = Section(
    heading="What was missed",
    points=(
        Point(
            text="new leader: 9.2s to 9.4s, at most 5s", tone="bad", url="https://chaos.acme.example/01KG/leader-killed.html"
        ),
        Point(text="writes: no value for 4s of the fault", tone="unsure"),
        Point(text="no acknowledged write was lost", tone="good"),
    ),
)


def _failure_message(title: str, lead: str) -> Message:
    return Message(
        title=title,
        lead=lead,
        tone="bad",
        facts=_FACTS,
        sections=(_MISSED,),
        trend=_TREND,
        command=_COMMAND,
        links=_LINKS,
        cause=CAUSE,
        mention=("mesh-team",),
    )


OCCASIONS: dict[Occasion, Message] = {
    "summary": Message(
        title="meshkit, nightly run of 2026-01-01: 12 of 14 passed",
        lead="1 scenario failed and 1 proves nothing.",
        tone="bad",
        facts=_FACTS[:3],
        sections=(
            Section(heading="Failed", points=(Point(text="leader-killed: new leader took 9.2s", tone="bad"),)),
            Section(heading="Not judged", points=(Point(text="clock-skew: the fault did not take effect", tone="unsure"),)),
            Section(heading="Passed", points=tuple(Point(text=f"scenario-{n:02}", tone="good") for n in range(1, 13))),
        ),
        links=_LINKS[:1],
    ),
    "first-failure": _failure_message(
        "meshkit: leader-killed, new leader within 5s: missed its objective",
        "After its leader was killed, the mesh had none for 9.2s; at most 5s are allowed.",
    ),
    "still-failing": _failure_message(
        "Still: meshkit: leader-killed, new leader within 5s: missed its objective",
        "Told first on 2025-12-25 02:10Z; since then it shows in 6 of 7 results.",
    ),
    "changed": _failure_message(
        "Changed: meshkit: leader-killed, writes: no evidence", "No value came for 30s. Before: new leader within 5s."
    ),
    "recovered": Message(
        title="Recovered: meshkit: leader-killed, new leader within 5s",
        lead="3 passes in a row since 2026-01-01 02:10Z; first reported on 2025-12-25 02:10Z.",
        tone="good",
        facts=_FACTS[:3],
        links=_LINKS[:1],
        cause=CAUSE,
    ),
    "gate-blocked": Message(
        title="meshkit: the gate is closed for 1.4.0",
        lead="2 of 14 required results are missing.\nNothing else is wrong.",
        tone="unsure",
        facts=_FACTS[:2],
        sections=(
            Section(
                heading="Missing", points=(Point(text="split-brain", tone="unsure"), Point(text="disk-full", tone="unsure"))
            ),
        ),
        links=_LINKS[:1],
    ),
    "gate-opened": Message(
        title="meshkit: the gate is open for 1.4.0", lead="All 14 required results passed.", tone="good", facts=_FACTS[:2]
    ),
    "override-used": Message(
        title="meshkit: the override slow-leader was used for 1.4.0",
        lead="It accepts a new leader after at most 9s.",
        tone="unsure",
        facts=(Fact(label="approved by", value="Ångström, José"), Fact(label="ticket", value="MESH-42")),
    ),
    "override-expiring": Message(
        title="meshkit: the override slow-leader expires in 2d",
        lead="From 2026-01-03 00:00Z on it accepts nothing more.",
        tone="neutral",
    ),
    "nightly-missing": Message(
        title="meshkit: the nightly run of 2026-01-01 02:00Z is missing",
        lead="No results arrived within 3h of the scheduled time. There are no results for this night.",
        tone="unsure",
        mention=("jo",),
    ),
    "environment-dirty": Message(
        title="meshkit: an environment was left dirty: staging",
        lead="member-3 is still paused. Until it is recovered, no run starts there.",
        tone="bad",
        command="meshkit-chaos recover --environment staging",
        mention=("mesh-team", "jo", "nobody", "unknown"),
    ),
    "test": Message(title="meshkit: a test of this channel", lead="Nothing happened. This can be ignored.", tone="neutral"),
}
LOUD: frozenset[Occasion] = frozenset({"first-failure", "nightly-missing", "environment-dirty"})


def make_action(occasion: Occasion, number: int = 1, *, message: Message | None = None, **more: object) -> NotifyAction:
    """Build the ``number``-th notification of its thread. The same occasion and number give the same key."""
    thread = {"summary": NIGHTLY_THREAD, "gate-blocked": "gate:1", "gate-opened": "gate:1", "test": "test:1"}.get(
        occasion, CAUSE
    )
    fields: dict[str, object] = {
        "key": f"{thread}/{occasion}/{number}",
        "channel": "here",
        "thread": thread,
        "occasion": occasion,
        "message": OCCASIONS[occasion] if message is None else message,
        "reason": f"{occasion}; route all",
        "at": START + number * 60 * 10**9,
        "edits": occasion == "summary",
        "loud": occasion in LOUD,
        "invocations": ("01KG",),
    }
    return NotifyAction(**{**fields, **more})  # type: ignore[arg-type]  # tests pass arbitrary fields


@dataclass(slots=True)
class ChannelHarness:
    """A sender connected to a fake service that can inject faults. ``told`` holds the thread's deliveries so far."""

    sender: Sender
    faulty: FaultyHandler
    fake: Handler
    told: list[Delivery] = field(default_factory=list)

    def send(self, one: NotifyAction) -> SendOutcome:
        outcome = self.sender.send(one, tuple(self.told))
        if isinstance(outcome, Delivered):
            self.told.append(Delivery(action=one, state="delivered", receipt=outcome.receipt))
        return outcome


@dataclass(slots=True, kw_only=True)
class FakeAlertmanager:
    """A fake of the Alertmanager API v2 that records alerts. The slow tests use a real Alertmanager."""

    alerts: list[dict[str, object]] = field(default_factory=list)

    async def __call__(self, request: Request) -> HttpResponse:
        if request.path != "/api/v2/alerts" or request.method != "POST":
            return HttpResponse(status=404)
        self.alerts += json.loads(request.body)
        return HttpResponse()


def channel_settings_for(kind: Kind, url: str, *, timeout: str = "1m") -> tuple[Channel, dict[str, str]]:
    """Return the settings of a channel whose server is at ``url``, and the environment variables with its secrets."""
    reach = ServerReach(timeout=Duration.parse(timeout))
    address = SecretRef(env="ADDRESS")
    match kind:
        case "slack":
            token = SecretRef(env="TOKEN")
            return SlackBot(id="here", channel=FakeSlack().channel, token=token, api=f"{url}/api", reach=reach), {
                "TOKEN": FakeSlack().token
            }
        case "slack-webhook":
            return SlackWebhook(id="here", url=address, reach=reach), {"ADDRESS": url + FakeSlack().path}
        case "teams":
            fake = FakeTeams()
            return Teams(id="here", url=address, reach=reach), {"ADDRESS": f"{url}{fake.path}?api-version=1&sig={fake.sig}"}
        case "webhook":
            secret = SecretRef(env="SECRET")
            return Webhook(id="here", url=address, secret=secret, reach=reach), {"ADDRESS": f"{url}/in", "SECRET": SECRET}
        case "alertmanager":
            return Alertmanager(id="here", url=url, bearer=SecretRef(env="TOKEN"), reach=reach), {"TOKEN": "am-token"}


def make_fake_service(kind: Kind) -> Handler:
    match kind:
        case "slack" | "slack-webhook":
            return FakeSlack()
        case "teams":
            return FakeTeams()
        case "webhook":
            return Receiver(secret=SECRET, clock=ManualClock())
        case "alertmanager":
            return FakeAlertmanager()


def open_test_sender(channel: Channel, variables: dict[str, str], folder: Path) -> Sender:
    """Open the channel's sender with a manual clock, the sample owners and the given environment variables."""
    around = SenderContext(
        secrets=SourceSecrets(folder=folder, variables=variables),
        clock=ManualClock(),
        folder=folder,
        owners=OWNERS,
        variables=variables,
    )
    return channel.open(around)


@contextmanager
def open_channel(
    kind: Kind, folder: Path, *faults: Fault, timeout: str = "1m", handler: Handler | None = None
) -> Iterator[ChannelHarness]:
    """Yield a sender connected to a fake service that applies ``faults`` to the next requests."""
    behind = handler or make_fake_service(kind)
    faulty = FaultyHandler(behind, list(faults))
    with serve_in_thread(faulty) as url:
        channel, variables = channel_settings_for(kind, url, timeout=timeout)
        yield ChannelHarness(open_test_sender(channel, variables, folder), faulty, behind)


def received_messages(fake: Handler) -> list[object]:
    """Return the messages, cards or alerts that a fake service has accepted."""
    match fake:
        case FakeSlack():
            return list(fake.messages)
        case FakeTeams():
            return list(fake.cards)
        case Receiver():
            return [*fake.messages.values(), *fake.again]
        case FakeAlertmanager():
            return list(fake.alerts)
    raise AssertionError(fake)


def validation_errors(fake: Handler) -> Sequence[str]:
    """Return the problems that a fake service found in the requests it received."""
    match fake:
        case FakeSlack():
            return fake.wrong
        case FakeTeams():
            return fake.not_shown
    return ()


def mail_settings(port: int, *, timeout: str = "3s", **more: object) -> Email:
    fields: dict[str, object] = {
        "id": "here",
        "sender": "chaos@acme.example",
        "to": ("team@acme.example", "releases@acme.example"),
        "server": "localhost",
        "port": port,
        "reach": ServerReach(timeout=Duration.parse(timeout)),
    }
    return Email(**{**fields, **more})  # type: ignore[arg-type]  # tests pass arbitrary fields
