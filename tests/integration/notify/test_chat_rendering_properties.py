"""Property tests of rendering: no content, however long or hostile, breaks a limit, schema or escaping, or mentions anyone."""

import re

from hypothesis import example, given

from meshkit_chaos.notify.channels.http import json_bytes
from meshkit_chaos.notify.channels.slack.block_kit import render_slack_message
from meshkit_chaos.notify.messages.content import Message
from tests.support.notify.chat_contract import (
    count_utf16_units,
    slack_problems,
    walk_objects,
)
from tests.support.notify.hostile_message import HOSTILE_MESSAGE
from tests.support.notify.message_strategies import (
    HUGE_MESSAGE,
    messages,
    property_settings,
)


@property_settings
@given(messages)
@example(HOSTILE_MESSAGE)
@example(HUGE_MESSAGE)
def test_any_message_renders_to_valid_slack_blocks(message: Message) -> None:
    """The blocks match the official types, stay within the per-field and total size limits, and mention nobody."""
    found = render_slack_message(message)
    assert slack_problems(found.blocks) == []
    assert found.size <= 12_000
    assert 1 <= count_utf16_units(found.text) <= 1000
    assert not re.search(r"<[!@#h]", found.text)
    kinds = {one["type"] for one in walk_objects(found.blocks) if "type" in one}
    assert not kinds & {"mrkdwn", "user", "usergroup", "broadcast", "channel", "date"}
    json_bytes(found.blocks).decode()
