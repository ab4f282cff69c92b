"""The protocol between the outbox and a channel's sender, and the checks of what a plug-in's sender returns.

A sender never retries, sleeps, or raises because of a server's behaviour. It makes one attempt within its timeout, and returns
the outcome. Retries, rate limits and unknown outcomes are handled by the outbox, so that all channels behave alike.
"""

from collections.abc import Callable, Sequence
from typing import Final, Literal, Protocol, get_args

import msgspec
from msgspec import Struct

from meshkit_chaos.base.errors import ChaosError, PluginError
from meshkit_chaos.notify.model import Delivered, Delivery, Found, LookupResult, NotifyAction, Receipt, SendOutcome
from meshkit_chaos.slo import Duration

AmbiguityPolicy = Literal["repeat", "look", "hold"]
"""What to do after an attempt that may have arrived.

``repeat``: send again, because a duplicate is harmless (it has the same key, labels or message id) or better than a lost
message. ``look``: query the channel first. ``hold``: wait for a user to decide.
"""


class RateLimit(Struct, frozen=True, kw_only=True):
    """A limit of ``count`` requests in any period of ``per``, shared by all senders that use ``bucket``."""

    bucket: str
    count: int
    per: Duration


class RequestPreview(Struct, frozen=True, kw_only=True):
    """The request that would be sent, without secrets, for ``notify preview`` and golden files.

    ``size`` and its limit ``budget`` are in ``unit``, as the channel counts. ``dropped``: the parts that were omitted to fit.
    """

    method: str
    target: str
    body: str
    size: int
    budget: int
    unit: Literal["bytes", "characters"] = "bytes"
    dropped: tuple[str, ...] = ()


class Sender(Protocol):
    """The interface for sending notifications to one channel."""

    @property
    def rates(self) -> tuple[RateLimit, ...]:
        """The rate limits that each send counts against."""
        ...

    @property
    def ambiguity_policy(self) -> AmbiguityPolicy:
        """What to do after an attempt that may have arrived: send again, look it up, or hold it for a user."""
        ...

    @property
    def lag(self) -> Duration:
        """The longest time until a sent message becomes visible in the channel.

        Only after this time does a search that finds nothing prove that the message did not arrive.
        """
        ...

    def render(self, action: NotifyAction, thread: Sequence[Delivery]) -> RequestPreview:
        """Return a preview of the first request that ``send`` would make, without contacting the channel."""
        ...

    def send(self, action: NotifyAction, thread: Sequence[Delivery]) -> SendOutcome:
        """Make one attempt to send a notification. ``thread``: the earlier deliveries of its thread, oldest first."""
        ...

    def look_up(self, action: NotifyAction, thread: Sequence[Delivery]) -> LookupResult:
        """Query the channel to find out whether an earlier attempt to send this notification arrived."""
        ...

    def close(self) -> None:
        """Release the sender's resources."""
        ...


_Method = Literal["open", "render", "send", "look_up"]
_EXPECTED: Final = {"render": (RequestPreview,), "send": get_args(SendOutcome), "look_up": get_args(LookupResult)}


def require_valid_result[T](method: _Method, result: T) -> T:
    """Return the result of a channel's method. Raises TypeError if it is not what that method must return."""
    if method == "open":
        if not callable(getattr(result, "send", None)):
            raise TypeError(f"`open` returned {result!r}; expected a Sender")
    elif not isinstance(result, _EXPECTED[method]):
        raise TypeError(f"`{method}` returned {result!r}; expected {' or '.join(one.__name__ for one in _EXPECTED[method])}")
    elif isinstance(result, Delivered | Found):
        try:
            msgspec.convert(msgspec.to_builtins(result.receipt), Receipt)
        except msgspec.ValidationError as error:
            raise TypeError(f"`{method}` returned a receipt that is not a valid Receipt: {error}") from None
    return result


def call_channel[T](channel: str, method: _Method, call: Callable[[], T]) -> T:
    """Call a channel's method, and check its result. Raises PluginError, which names both, if the channel has a bug."""
    try:
        return require_valid_result(method, call())
    except ChaosError:
        raise
    except (Exception, SystemExit) as error:
        raise PluginError(f"the channel {channel} has a bug in `{method}`: {error!r}", hint="fix its plug-in") from error
