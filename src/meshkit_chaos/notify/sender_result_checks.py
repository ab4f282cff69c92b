"""Checks of what a channel's methods return, because a plug-in may return anything."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, Literal, TypeVar, get_args

import msgspec

from meshkit_chaos.errors import ChaosError, PluginError
from meshkit_chaos.notify.delivery_types import Delivered, Found, LookupResult, Receipt, SendOutcome
from meshkit_chaos.notify.sender_protocol import RequestPreview

_T = TypeVar("_T")
_Method = Literal["open", "render", "send", "look_up"]
_EXPECTED: Final = {"render": (RequestPreview,), "send": get_args(SendOutcome), "look_up": get_args(LookupResult)}


def require_valid_result(method: _Method, result: _T) -> _T:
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


def call_channel(channel: str, method: _Method, call: Callable[[], _T]) -> _T:
    """Call a channel's method, and check its result. Raises PluginError, which names both, if the channel has a bug."""
    try:
        return require_valid_result(method, call())
    except ChaosError:
        raise
    except (Exception, SystemExit) as error:
        raise PluginError(f"the channel {channel} has a bug in `{method}`: {error!r}", hint="fix its plug-in") from error
