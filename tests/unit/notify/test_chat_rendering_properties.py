"""Property tests of rendering: no content, however long or hostile, breaks a limit, schema or escaping, or mentions anyone."""

import json
import re
from html.parser import HTMLParser
from pathlib import Path

import msgspec
import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from meshkit_chaos.notify.channels.alertmanager.sender import Alertmanager
from meshkit_chaos.notify.channels.http import json_bytes
from meshkit_chaos.notify.channels.mail.body import MAX_BYTES as MAIL_BUDGET
from meshkit_chaos.notify.channels.mail.body import render_mail
from meshkit_chaos.notify.channels.slack.block_kit import build_mentions as slack_pinged
from meshkit_chaos.notify.channels.teams.adaptive_card import render_card
from meshkit_chaos.notify.channels.webhook.sender import MAX_BYTES as WEBHOOK_BUDGET
from meshkit_chaos.notify.channels.webhook.sender import Document, build_webhook_body
from meshkit_chaos.notify.messages.content import NO_VALUE, Message, Trend, sparkline
from meshkit_chaos.notify.messages.truncation import (
    fit_message,
    sanitise_line,
    sanitise_lines,
    sanitise_text,
    sanitise_url,
    truncate_utf16,
    utf16_length,
)
from meshkit_chaos.notify.model import NotifyAction
from tests.support.notify.chat_contract import (
    TEAMS_LIMIT,
    count_utf16_units,
    envelope_problems,
    expanded_size,
    slack_problems,
    walk_objects,
)
from tests.support.notify.chat_harness import OWNERS, mail_settings, make_action, open_test_sender
from tests.support.notify.hostile_message import HOSTILE_MESSAGE
from tests.support.notify.message_strategies import (
    HUGE_MESSAGE,
    messages,
    property_settings,
    texts,
)


@property_settings
@given(messages)
@example(HOSTILE_MESSAGE)
@example(HUGE_MESSAGE)
def test_any_message_renders_to_a_valid_teams_card(message: Message) -> None:
    """The card matches the schema, fits the limit after expansion, and has no Markdown, mention or template function."""
    found = render_card(message)
    assert envelope_problems(found.envelope) == []
    assert found.size <= 20_000
    assert expanded_size(found.envelope) <= TEAMS_LIMIT
    assert not [one for one in walk_objects(found.envelope) if one.get("type") == "TextBlock"]
    assert "{{" not in json.dumps([one.get("text") for one in walk_objects(found.envelope)])
    assert "entities" not in found.envelope["attachments"][0]["content"]["msteams"]


class _TagCollector(HTMLParser):
    """An HTML parser that collects element names, attribute names and link targets."""

    def __init__(self) -> None:
        super().__init__(convert_charrefs=True)
        self.seen: set[str] = set()
        self.attributes: set[str] = set()
        self.targets: list[str] = []

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.seen.add(tag)
        self.attributes |= {name for name, _ in attrs}
        self.targets += [value or "" for name, value in attrs if name == "href"]


@property_settings
@given(messages)
@example(HOSTILE_MESSAGE)
@example(HUGE_MESSAGE)
def test_any_message_renders_to_a_safe_mail(message: Message) -> None:
    """The mail is too small to be clipped, and has only our own elements, HTTP links and printable text."""
    found = render_mail(message)
    assert found.size <= MAIL_BUDGET
    tags = _TagCollector()
    tags.feed(found.html)
    ours = {
        "html",
        "head",
        "meta",
        "title",
        "style",
        "body",
        "table",
        "tr",
        "td",
        "h1",
        "h2",
        "p",
        "ul",
        "li",
        "span",
        "a",
        "pre",
    }
    assert tags.seen <= ours
    assert not {name for name in tags.attributes if name.startswith("on") or name == "src"}
    assert all(re.match(r"https?://", target) for target in tags.targets)
    assert "\n" not in found.subject
    assert not re.search("[\x00-\x09\x0b-\x1f\x7f-\x9f\ud800-\udfff\u202a-\u202e\u2066-\u2069]", found.text + found.html)


@property_settings
@given(messages)
@example(HOSTILE_MESSAGE)
@example(HUGE_MESSAGE)
def test_webhook_body_is_within_its_budget(message: Message) -> None:
    """The webhook body is JSON that decodes to the same value and is within the documented size."""
    document, _ = build_webhook_body(make_action("first-failure", message=message))
    body = json_bytes(document)
    assert len(body) <= WEBHOOK_BUDGET
    assert msgspec.json.decode(body, type=Document) == msgspec.convert(document, Document)


@property_settings
@given(messages)
@example(HOSTILE_MESSAGE)
@example(HUGE_MESSAGE)
def test_alerts_are_within_their_budget(message: Message) -> None:
    """An alert fits its budget, has no empty annotations or mentions, and has labels that do not depend on the message."""
    sender = open_test_sender(Alertmanager(id="here", url="http://x"), {}, Path())
    found = sender.render(make_action("first-failure", message=message), ())
    assert found.size <= found.budget
    (alert,) = json.loads(found.body)
    assert alert["labels"] == {"alertname": "MeshkitChaos", "kind": "cause", "thread": make_action("first-failure").thread}
    assert all(alert["annotations"].values())
    assert not re.search(r"<[!@#]", found.body)


@property_settings
@given(messages, st.booleans())
@example(HOSTILE_MESSAGE, True)
def test_message_cannot_inject_mail_headers(message: Message, loud: bool) -> None:
    """Message content cannot add a header, or a recipient who is not an owner in the routes file."""
    sender = open_test_sender(mail_settings(25), {}, Path())
    one: NotifyAction = make_action("first-failure", message=message, loud=loud)
    mail, _ = sender._build_mail(one, ())  # type: ignore[attr-defined]  # the test needs the raw headers
    head = mail.as_bytes().partition(b"\r\n\r\n")[0].decode("ascii")
    names = [line.partition(":")[0] for line in head.split("\r\n") if not line.startswith((" ", "\t"))]
    ours = ["From", "To", "Cc", "Subject", "Date", "Message-ID", "Auto-Submitted", "X-Meshkit-Chaos-Occasion"]
    assert set(names) <= {*ours, "MIME-Version", "Content-Type"}
    assert len(names) == len(set(names))
    assert set(re.findall(r"\S+@\S+", str(mail.get("Cc", "")).replace(",", " "))) <= {"mesh@acme.example", "jo@acme.example"}
    assert all(len(line) <= 998 for line in mail.as_bytes().split(b"\r\n"))


@property_settings
@given(messages, st.integers(50, 6000))
def test_smaller_budget_drops_content_and_reports_it(message: Message, budget: int) -> None:
    """Content that fits keeps its order and dropped content is listed. Nothing is dropped if everything fits."""
    size = len  # total text length, which every channel's size grows with

    def measured(one: Message) -> int:
        return size(
            one.title + one.lead + one.command + "".join(point.text for section in one.sections for point in section.points)
        )

    whole = fit_message(message, budget=10**9, size=measured)
    found = fit_message(message, budget=budget, size=measured)
    assert measured(found.message) <= budget
    assert (found.message == whole.message) == (measured(whole.message) <= budget)
    if found.message != whole.message:
        assert len(found.dropped) >= 1
    assert found.message.facts == whole.message.facts[: len(found.message.facts)]
    assert found.message.links == whole.message.links[: len(found.message.links)]
    assert found.message.tone == message.tone


@given(texts, st.integers(0, 300))
def test_text_is_truncated_and_sanitised(text: str, room: int) -> None:
    """Truncated text fits the limit in UTF-16 units, sanitising is idempotent, and a sanitised line has no newline."""
    for short in (sanitise_line(text, room), sanitise_lines(text, room), truncate_utf16(text, room)):
        assert utf16_length(short) <= room
    assert sanitise_line(sanitise_line(text, 300), 300) == sanitise_line(text, 300)
    assert "\n" not in sanitise_line(text, 300)
    assert sanitise_text(sanitise_text(text)) == sanitise_text(text)
    assert utf16_length(text) == count_utf16_units(text)


@pytest.mark.parametrize(
    "url",
    [
        "javascript:alert(1)",
        "https://u:p@x/",
        "https://",
        "http://[x",
        "ftp://x/",
        'https://x/"',
        "https://x/<",
        "https://x/ y",
        "x",
    ],
)
def test_unsafe_url_is_not_linked(url: str) -> None:
    """A link must be HTTP or HTTPS, without credentials or characters that could end an attribute."""
    assert sanitise_url(url) == ""


def test_sparkline_does_not_draw_missing_values_as_low_bars(golden) -> None:
    """Missing and non-finite values are drawn as dots, and the latest value and the limit are given as numbers."""
    trend = Trend(label="new leader", values=(1.0, None, 5.0, float("nan"), float("inf"), 3.0), limit=5.0)
    assert sparkline(trend) == f"new leader ▁{NO_VALUE}█{NO_VALUE}{NO_VALUE}▅ 3s, limit 5s"
    assert sparkline(Trend(label="x", values=(1.0, None))) == golden
    assert sparkline(Trend(label="x", values=())) == golden


def test_slack_mentions_only_valid_ids() -> None:
    """A name without a valid user or group id, such as ``@channel``, mentions nobody."""
    assert slack_pinged(["nobody", "unknown", "<!channel>"], OWNERS) == []
    assert slack_pinged(["jo", "jo", "mesh-team"], OWNERS) == [
        {"type": "user", "user_id": "U0JO"},
        {"type": "usergroup", "usergroup_id": "S0MESHTEAM"},
    ]


def test_contract_checks_reject_invalid_payloads() -> None:
    """The validators report an invalid block or element, text that is too long, and a card without an envelope."""
    header = {"type": "header", "text": {"type": "plain_text", "text": "x"}}
    assert slack_problems([header]) == []
    for wrong in (
        [],
        [{"type": "heading"}],
        [{**header, "text": {"type": "mrkdwn", "text": "x"}}],
        [{**header, "text": {"type": "plain_text", "text": "x" * 151}}],
        [{**header, "text": {"type": "plain_text", "text": ""}}],
        [header] * 51,
        [
            {
                "type": "rich_text",
                "elements": [{"type": "rich_text_section", "elements": [{"type": "text", "text": "x" * 3001}]}],
            }
        ],
        [{"type": "rich_text", "elements": [{"type": "rich_text_list", "elements": []}]}],
    ):
        assert slack_problems(wrong), wrong
    card = render_card(Message(title="t", lead="l", tone="good")).envelope
    assert envelope_problems(card) == []
    assert envelope_problems(card["attachments"][0]["content"]), "a bare card is taken and never shown"
    for wrong_element in (
        {"type": "TextBlok", "text": "x"},
        {"type": "TextBlock"},
        {"type": "RichTextBlock", "inlines": [{"type": "X"}]},
    ):
        content = {**card["attachments"][0]["content"], "body": [wrong_element]}
        assert envelope_problems({**card, "attachments": [{**card["attachments"][0], "content": content}]}), wrong_element
