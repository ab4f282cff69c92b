"""The public names for writing a notification channel as a plug-in."""

from meshkit_chaos.notify.channels.common_yaml_keys import ChannelKeys, Secret, Url, to_secret_ref
from meshkit_chaos.notify.channels.send_only_sender import SendOnlySender
from meshkit_chaos.notify.channels.sender_context import SenderContext
from meshkit_chaos.notify.channels.settings_base_class import Channel
from meshkit_chaos.notify.delivery_types import (
    Delivered,
    Delivery,
    MaybeDelivered,
    NotifyAction,
    Receipt,
    Rejected,
    RetryLater,
    SendOutcome,
)
from meshkit_chaos.notify.sender_protocol import RateLimit, RequestPreview, Sender
from meshkit_chaos.scenario.metrics_server_settings import SecretRef
from meshkit_chaos.yaml_loading.field_types import Line, optional_key, required_key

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
