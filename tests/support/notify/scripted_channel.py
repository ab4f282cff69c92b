"""An in-process channel with scripted outcomes and virtual time, for tests of the outbox.

``Service`` is the remote side: it records what arrived and when, and shows it after a delay. ``ScriptedSender`` is the local
side. A script returns one of these outcomes:

* ``ok``: the message is delivered.
* ``again``, ``again after``, ``everybody``: retry; retry after a minute; pause the whole channel for a minute.
* ``lost``, ``arrived``: the connection broke before or after the service accepted the message.
* ``refused``: the message is rejected.
* ``bug before``, ``bug after``: the sender raises an exception.
* ``killed before``, ``killed after``: the process dies, so no later code runs.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from meshkit_chaos.notify.channels.protocol import AmbiguityPolicy, RateLimit, RequestPreview
from meshkit_chaos.notify.messages.content import Message
from meshkit_chaos.notify.model import (
    Delivered,
    Delivery,
    Found,
    LookupFailed,
    LookupResult,
    MaybeDelivered,
    NotFound,
    NotifyAction,
    Occasion,
    Receipt,
    Rejected,
    RetryLater,
    SendOutcome,
)
from meshkit_chaos.slo import Duration

SECOND = 10**9
START = 1_767_225_600 * SECOND
MINUTE = Duration(60 * SECOND)
HALF_MINUTE = Duration(30 * SECOND)
ANSWERS = ("ok", "again", "again after", "everybody", "lost", "arrived", "refused", "bug before", "bug after")
ARRIVES = ("ok", "arrived", "bug after", "killed after")


class Killed(BaseException):
    """The simulated death of the process. It is a ``BaseException`` so that the code under test does not catch it."""


@dataclass
class VirtualTime:
    """The current time, as the database sees it."""

    now: int = START

    def wall(self, _: object = None) -> int:
        return self.now

    def pass_by(self, ns: int) -> None:
        self.now += ns


@dataclass
class Service:
    """The remote side of a scripted channel.

    ``arrivals`` holds the key and time of each accepted message, and ``requests`` the time of every request. A message becomes
    visible after ``delay`` nanoseconds.
    """

    world: VirtualTime
    delay: int = 0
    arrivals: list[tuple[str, int]] = field(default_factory=list)
    requests: list[int] = field(default_factory=list)

    def count(self, key: str) -> int:
        return sum(one == key for one, _ in self.arrivals)

    def shows(self, key: str) -> bool:
        return any(one == key and at + self.delay <= self.world.now for one, at in self.arrivals)


Script = Callable[[NotifyAction, int], str]


def always_ok(action: NotifyAction, attempt: int) -> str:
    del action, attempt
    return "ok"


class Scripted:
    """A script that returns the given outcomes in order, and ``ok`` after that."""

    def __init__(self, *answers: str) -> None:
        self.left = list(answers)

    def __call__(self, action: NotifyAction, attempt: int) -> str:
        del action, attempt
        return self.left.pop(0) if self.left else "ok"


@dataclass
class ScriptedSender:
    """A sender that delivers to a ``Service``, with outcomes chosen by a script."""

    service: Service
    script: Script = always_ok
    looks: Script = always_ok
    ambiguity_policy: AmbiguityPolicy = "look"
    lag: Duration = HALF_MINUTE
    rates: tuple[RateLimit, ...] = ()
    closed: bool = False
    threads: list[tuple[str, ...]] = field(default_factory=list)

    def render(self, action: NotifyAction, thread: Sequence[Delivery]) -> RequestPreview:
        del thread
        return RequestPreview(
            method="POST", target="service", body=action.message.title, size=len(action.message.title), budget=80
        )

    def send(self, action: NotifyAction, thread: Sequence[Delivery]) -> SendOutcome:
        self.threads.append(tuple(one.action.key for one in thread))
        self.service.requests.append(self.service.world.now)
        answer = self.script(action, len(self.threads))
        if answer in ARRIVES:
            self.service.arrivals.append((action.key, self.service.world.now))
        return _outcome(answer, action)

    def look_up(self, action: NotifyAction, thread: Sequence[Delivery]) -> LookupResult:
        del thread
        self.service.requests.append(self.service.world.now)
        match self.looks(action, 0):
            case "ok":
                return Found(receipt=_receipt(action)) if self.service.shows(action.key) else NotFound()
            case "bug":
                raise ZeroDivisionError("by design")
            case "killed":
                raise Killed
            case answer:
                return LookupFailed(why=answer, retry=answer != "never")

    def close(self) -> None:
        self.closed = True


def _receipt(action: NotifyAction) -> Receipt:
    return Receipt(did="sent", reference=f"ref-{action.key}")


def _outcome(answer: str, action: NotifyAction) -> SendOutcome:
    match answer:
        case "ok":
            return Delivered(receipt=_receipt(action))
        case "again" | "again after" | "everybody":
            after = None if answer == "again" else MINUTE
            return RetryLater(why="503", after=after, everybody=answer == "everybody")
        case "lost" | "arrived":
            return MaybeDelivered(why="the connection failed")
        case "refused":
            return Rejected(why="404", hint="name another channel")
        case "bug before" | "bug after":
            raise ZeroDivisionError("by design")
        case _:
            raise Killed


def make_action(
    key: str, *, channel: str = "chat", thread: str = "t", occasion: Occasion = "first-failure", replaces: tuple[str, ...] = (),
    not_before: int = 0, at: int = START,
) -> NotifyAction:  # fmt: skip
    message = Message(title=f"title of {key}", lead="lead", tone="bad")
    return NotifyAction(
        key=key, channel=channel, thread=thread, occasion=occasion, message=message, reason="a test", at=at,
        not_before=not_before, replaces=replaces,
    )  # fmt: skip
