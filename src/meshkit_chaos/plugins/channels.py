"""The public names for writing a notification channel as a plug-in."""

from meshkit_chaos.deliver.action import Action, Again, Delivered, Delivery, Outcome, Receipt, Refused, Unsure
from meshkit_chaos.deliver.channels.channel import Channel
from meshkit_chaos.deliver.channels.keys import Address, ChannelKeys, Secret, reference
from meshkit_chaos.deliver.channels.one_way import OneWay
from meshkit_chaos.deliver.channels.sender_context import SenderContext
from meshkit_chaos.deliver.sending import Rate, Rendered, Sender
from meshkit_chaos.scenario.grammar_values import Line, key, needed

__all__ = [
    "Action",
    "Address",
    "Again",
    "Channel",
    "ChannelKeys",
    "Delivered",
    "Delivery",
    "Line",
    "OneWay",
    "Outcome",
    "Rate",
    "Receipt",
    "Refused",
    "Rendered",
    "Secret",
    "Sender",
    "SenderContext",
    "Unsure",
    "key",
    "needed",
    "reference",
]
