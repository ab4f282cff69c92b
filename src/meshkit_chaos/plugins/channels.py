"""The public names for writing a notification channel as a plug-in."""

from meshkit_chaos.notify.channels.context import SenderContext
from meshkit_chaos.notify.channels.keys import ChannelKeys, Secret, Url, to_secret_ref
from meshkit_chaos.notify.channels.protocol import RateLimit, RequestPreview, Sender
from meshkit_chaos.notify.channels.send_only import SendOnlySender
from meshkit_chaos.notify.channels.settings import Channel
from meshkit_chaos.notify.model import (
    Delivered,
    Delivery,
    MaybeDelivered,
    NotifyAction,
    Receipt,
    Rejected,
    RetryLater,
    SendOutcome,
)
from meshkit_chaos.scenario.environment.settings import SecretRef
from meshkit_chaos.scenario.yaml.field_types import Line, optional_key, required_key

__all__ = [
    "Channel",
    "ChannelKeys",
    "Delivered",
    "Delivery",
    "Line",
    "MaybeDelivered",
    "NotifyAction",
    "RateLimit",
    "Receipt",
    "Rejected",
    "RequestPreview",
    "RetryLater",
    "Secret",
    "SecretRef",
    "SendOnlySender",
    "SendOutcome",
    "Sender",
    "SenderContext",
    "Url",
    "optional_key",
    "required_key",
    "to_secret_ref",
]
