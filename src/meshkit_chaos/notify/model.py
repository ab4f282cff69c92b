"""Data types for notifications, their delivery state, and the outcomes that channels return.

A ``NotifyAction`` is one message for one channel, with the reason for sending it. The notifications of one *thread* (a failure
cause, a nightly run, an environment) on one channel are sent in the order in which they were decided, and later ones may reply
to or edit earlier ones. ``key`` identifies a notification permanently: deciding again gives the same key, and the same key is
never knowingly sent twice.
"""

from typing import Final, Literal

from msgspec import Struct

from meshkit_chaos.notify.decisions.causes import Cause
from meshkit_chaos.notify.messages.content import Message
from meshkit_chaos.slo import Duration

Occasion = Literal[
    "summary",
    "first-failure",
    "still-failing",
    "changed",
    "recovered",
    "gate-blocked",
    "gate-opened",
    "override-used",
    "override-expiring",
    "nightly-missing",
    "environment-dirty",
    "test",
]
"""The type of event that a notification is about."""
DeliveryState = Literal["pending", "sending", "delivered", "ambiguous", "dead", "superseded"]
"""The state of a notification in the outbox.

``sending``: a worker is sending it, or died while doing so. ``ambiguous``: it may have arrived; it is looked up before it is
sent again, or held if the channel has no lookup. ``dead``: it is not sent unless a user requests that. ``superseded``: a later
notification replaces it.
"""
DisplayState = Literal["pending", "sending", "delivered", "ambiguous", "dead", "superseded", "dropped"]
"""A delivery state as shown to users. ``dropped`` is a dead notification that a user gave up."""
OPEN_STATES: frozenset[DeliveryState] = frozenset({"pending", "sending", "ambiguous"})
"""The states of a delivery that is not finished yet."""
DROPPED: Final = "dropped"
"""The value of ``Receipt.did`` for a notification that a user gave up."""
FailureStatus = Literal["failing", "changed", "clean"]
"""Whether a failure occurred, occurred with different details, or did not occur."""


class Ticket(Struct, frozen=True, kw_only=True):
    """The data that an issue tracker needs in addition to the message.

    ``wish``: whether the failure occurred, occurred with different details, or did not occur. ``failed_at``: the time of the
    newest failure in nanoseconds since the epoch, to compare with the time at which a person closed the ticket. ``clean``: the
    number of consecutive nightly runs without the failure. ``flapping``: the failure returned so often that the ticket is no
    longer closed automatically.
    """

    wish: FailureStatus
    failed_at: int
    clean: int = 0
    flapping: bool = False
    owner: str = ""
    labels: tuple[str, ...] = ()
    resolution: str = ""
    """Why the ticket can be closed, if the reason is not a number of passes."""


class NotifyAction(Struct, frozen=True, kw_only=True):
    """A notification: one message to send to one channel, whose id in the routes file is ``channel``.

    ``thread``: the key of its topic, such as one recurring failure. ``reason``: a sentence that explains why it goes to that
    channel. ``edits``: it replaces the thread's first message if the channel supports that, and is otherwise a reply. ``loud``:
    it is sent at once and with mentions. ``not_before``: wall-clock ns. ``replaces``: the keys of notifications that this one
    makes unnecessary. ``invocations``: the invocations whose results it reports.

    Later decisions read the other fields. ``causes``: the recurring failures that it reports, the thread's own first.
    ``episode``: how often the thread's failure has started (from 1). ``turn``: its position in the episode (from 0). ``as_of``:
    the time of the gate decision that it reports (wall-clock ns; 0 for other notifications). ``branch``: the git branch under
    which its causes are reported (see ``decisions.branches``), or None if they have no branch. ``build``: for a gate decision,
    the commit date and the test time, which order builds. ``area``: the project's namespace in a history that several projects
    share; empty for the first project. ``project``: the project's name in the routes file.
    ``gate_branch``: for a gate decision, a hash of its policy and branch; empty if the branch is unknown.
    ``environments``: the listed environment that it reports on, then the project's others; empty if they share the thread.
    ``clusters``: the failing clusters that it names.

    A stored notification may lack ``branch``, ``area`` or ``project``. The field is then None or empty.
    """

    key: str
    channel: str
    thread: str
    occasion: Occasion
    message: Message
    reason: str
    at: int
    edits: bool = False
    loud: bool = False
    not_before: int = 0
    replaces: tuple[str, ...] = ()
    invocations: tuple[str, ...] = ()
    ticket: Ticket | None = None
    causes: tuple[Cause, ...] = ()
    episode: int = 1
    turn: int = 0
    as_of: int = 0
    branch: str | None = None
    build: tuple[int, int] = (0, 0)
    area: str = ""
    project: str = ""
    gate_branch: str = ""
    environments: tuple[str, ...] = ()
    clusters: tuple[str, ...] = ()

    def qualify_key(self, key: str) -> str:
        """Append the project's namespace (``area``) to a notification or thread key, for use in an external service.

        Keys are unique only within a project, and several projects may share a service such as Slack.
        """
        return f"{key}@{self.area}" if self.area else key


class Receipt(Struct, frozen=True, kw_only=True):
    """A channel's confirmation of a delivered notification.

    ``reference``: the channel's id for the message or ticket; empty if it has none. ``did``: what was done (``sent``,
    ``edited``, ``opened``, ``commented``, ``reopened``, ``closed``, ``left``). ``shown``: False if the response does not prove
    that the message is visible (Teams). ``note``: a remark for users, such as why a ticket was left unchanged.
    """

    did: str
    reference: str = ""
    url: str = ""
    shown: bool = True
    note: str = ""
    details: dict[str, str] = {}


class Delivery(Struct, frozen=True, kw_only=True):
    """A notification with its delivery state. ``tried_at`` is the start of the last attempt, in wall-clock ns."""

    action: NotifyAction
    state: DeliveryState
    attempts: int = 0
    tried_at: int | None = None
    settled_at: int | None = None
    error: str = ""
    receipt: Receipt | None = None

    @property
    def display_state(self) -> DisplayState:
        """The delivery state to show to users: ``dropped`` if a user discarded the undeliverable notification."""
        gave_up = self.state == "dead" and self.receipt is not None and self.receipt.did == DROPPED
        return "dropped" if gave_up else self.state


class Delivered(Struct, frozen=True, kw_only=True):
    """The outcome of a send attempt that succeeded."""

    receipt: Receipt


class RetryLater(Struct, frozen=True, kw_only=True):
    """The outcome of a send attempt that certainly did not arrive, and may succeed later.

    ``after``: the delay that the channel requested, or None. ``everybody``: the delay applies to all requests to the channel,
    not only this one (status 429, or a secondary rate limit).
    """

    why: str
    after: Duration | None = None
    everybody: bool = False


class MaybeDelivered(Struct, frozen=True, kw_only=True):
    """The outcome of a send attempt that may have arrived: the connection broke or timed out after data was sent."""

    why: str


class Rejected(Struct, frozen=True, kw_only=True):
    """The outcome of an attempt to send a notification that failed permanently: a wrong token, channel or content.

    ``who`` names the party that must fix the problem, and ``hint`` explains how.
    """

    why: str
    who: Literal["author", "operator", "target", "us"] = "operator"
    hint: str = ""


SendOutcome = Delivered | RetryLater | MaybeDelivered | Rejected
"""The outcome of one attempt to send a notification."""


class Found(Struct, frozen=True, kw_only=True):
    """The result of a lookup that found the notification in the channel."""

    receipt: Receipt


class NotFound(Struct, frozen=True, kw_only=True):
    """The result of searching a channel for a possibly delivered notification, when it is not visible there (yet)."""


class LookupFailed(Struct, frozen=True, kw_only=True):
    """The result of searching a channel for a possibly delivered notification, when the search is unsupported or fails."""

    why: str
    retry: bool = False


LookupResult = Found | NotFound | LookupFailed
"""The result of checking whether an earlier attempt arrived in the channel."""
