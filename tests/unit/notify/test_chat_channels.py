"""Tests of the Slack, Teams, webhook and Alertmanager senders against validating fakes, with and without server faults."""

import json
from pathlib import Path
from typing import get_args

import pytest
from msgspec import structs

from meshkit_chaos.environments.network.loopback_server import HttpResponse
from meshkit_chaos.notify.model import (
    Delivered,
    Found,
    LookupFailed,
    MaybeDelivered,
    NotFound,
    Occasion,
    Rejected,
    RetryLater,
    SendOutcome,
)
from meshkit_chaos.notify.signing import TOLERANCE_S, signature, verified
from tests.support.notify.chat_contract import walk_objects
from tests.support.notify.chat_harness import (
    HTTP_KINDS,
    OCCASIONS,
    SECRET,
    START,
    FakeAlertmanager,
    Kind,
    channel_settings_for,
    make_action,
    open_channel,
    open_test_sender,
    received_messages,
    validation_errors,
)
from tests.support.notify.fake_slack import FakeSlack
from tests.support.notify.fake_teams import FakeTeams
from tests.support.notify.threaded_server import Fault, closed_address
from tests.support.notify.webhook_receiver import Receiver


def test_every_occasion_has_a_sample() -> None:
    """Every occasion has a sample message, so the tests below cover all of them."""
    assert OCCASIONS.keys() == set(get_args(Occasion))


@pytest.mark.parametrize("kind", HTTP_KINDS)
def test_every_occasion_is_delivered_and_valid(kind: Kind, tmp_path: Path) -> None:
    """The fake service accepts the message for each occasion and finds no contract violation."""
    with open_channel(kind, tmp_path) as harness:
        outcomes = [harness.sender.send(make_action(occasion), ()) for occasion in OCCASIONS]
        assert all(isinstance(outcome, Delivered) for outcome in outcomes), outcomes
        assert len(received_messages(harness.fake)) == len(OCCASIONS)
        assert not validation_errors(harness.fake)


@pytest.mark.parametrize("kind", HTTP_KINDS)
def test_connection_or_dns_failure_is_retried(kind: Kind, tmp_path: Path) -> None:
    """Without a connection the message cannot have arrived, so it is safe to retry."""
    for url in (closed_address(), "https://nobody.invalid"):
        channel, variables = channel_settings_for(kind, url, timeout="5s")
        outcome = open_test_sender(channel, variables, tmp_path).send(make_action("test"), ())
        assert isinstance(outcome, RetryLater), outcome


@pytest.mark.parametrize("kind", HTTP_KINDS)
def test_oversized_response_does_not_confirm_delivery(kind: Kind, tmp_path: Path) -> None:
    """A truncated body confirms nothing, except for the generic webhook, whose body has no required form."""
    with open_channel(kind, tmp_path, "oversized") as harness:
        outcome = harness.sender.send(make_action("test"), ())
        assert isinstance(outcome, Delivered if kind == "webhook" else MaybeDelivered), outcome


@pytest.mark.parametrize("kind", HTTP_KINDS)
def test_secrets_do_not_leak(kind: Kind, tmp_path: Path) -> None:
    """No secret appears in a preview, in the sender's repr, or in an error whose response echoes the secret."""
    _, variables = channel_settings_for(kind, "http://127.0.0.1:9")
    hidden = [value for name, value in variables.items() if name != "ADDRESS"]
    if "ADDRESS" in variables and kind != "webhook":
        hidden.append(variables["ADDRESS"].rpartition("/" if kind == "slack-webhook" else "sig=")[2])
    error_body = json.dumps({"error": " ".join(variables.values()), "path": hidden}).encode()
    with open_channel(kind, tmp_path, HttpResponse(status=403, body=error_body)) as harness:
        shown = str(harness.sender.render(make_action("test"), ()))
        outcome = harness.sender.send(make_action("test"), ())
        texts = [shown, str(outcome), repr(harness.sender)]
    assert isinstance(outcome, Rejected)
    assert not [secret for secret in hidden for text in texts if secret in text]


def test_slack_starts_a_new_thread_after_a_channel_change(tmp_path: Path) -> None:
    """After the routes file names another Slack channel, messages in the old channel are neither replied to nor edited."""
    with open_channel("slack", tmp_path) as harness:
        harness.send(make_action("summary", 1))
        receipt = harness.told[0].receipt
        assert receipt is not None
        before = structs.replace(receipt, details={**receipt.details, "asked": "C0BEFORE"})
        harness.told = [structs.replace(harness.told[0], receipt=before)]
        harness.send(make_action("summary", 2))
        harness.told.pop()
        harness.send(make_action("still-failing"))
        assert isinstance(harness.fake, FakeSlack)
        assert ["thread_ts" in one for one in harness.fake.messages] == [False, False, False]


def test_slack_replies_in_thread_and_edits_summaries(tmp_path: Path) -> None:
    """Later messages are replies to the first message of their thread, but a summary edits the first message."""
    with open_channel("slack", tmp_path) as harness:
        harness.send(make_action("first-failure"))
        harness.send(make_action("still-failing"))
        loud = harness.send(make_action("environment-dirty"))
        assert isinstance(harness.fake, FakeSlack)
        first, answer, broadcast = harness.fake.messages
        assert "thread_ts" not in first
        assert (answer["thread_ts"], answer["reply_broadcast"]) == (first["ts"], False)
        assert (broadcast["thread_ts"], broadcast["reply_broadcast"]) == (first["ts"], True)
        assert isinstance(loud, Delivered)
    with open_channel("slack", tmp_path) as harness:
        harness.send(make_action("summary", 1))
        edited = harness.send(make_action("summary", 2, message=OCCASIONS["recovered"]))
        assert isinstance(harness.fake, FakeSlack)
        (only,) = harness.fake.messages
        assert "Recovered" in only["text"]
        assert isinstance(edited, Delivered)
        assert edited.receipt.did == "edited"


@pytest.mark.parametrize("occasion", ["summary", "still-failing"])
def test_slack_posts_again_if_the_first_message_was_deleted(occasion: Occasion, tmp_path: Path) -> None:
    """If the message to edit or reply to was deleted, the notification is posted as a new message."""
    with open_channel("slack", tmp_path) as harness:
        harness.send(make_action(occasion, 1))
        assert isinstance(harness.fake, FakeSlack)
        harness.fake.messages.clear()
        assert isinstance(harness.send(make_action(occasion, 2)), Delivered)
        (only,) = harness.fake.messages
        assert "thread_ts" not in only


@pytest.mark.parametrize(
    ("word", "expected", "who"),
    [
        ("ratelimited", RetryLater, ""),
        ("service_unavailable", RetryLater, ""),
        ("request_timeout", RetryLater, ""),
        ("internal_error", MaybeDelivered, ""),
        ("fatal_error", MaybeDelivered, ""),
        ("channel_not_found", Rejected, "operator"),
        ("not_in_channel", Rejected, "operator"),
        ("is_archived", Rejected, "operator"),
        ("token_expired", Rejected, "operator"),
        ("missing_scope", Rejected, "operator"),
        ("invalid_auth", Rejected, "operator"),
        ("invalid_blocks", Rejected, "us"),
        ("msg_blocks_too_long", Rejected, "us"),
        ("a_word_of_next_year", Rejected, "operator"),
    ],
)
def test_slack_error_code_maps_to_the_right_outcome(word: str, expected: type[SendOutcome], who: str, tmp_path: Path) -> None:
    """Each Slack error code becomes a retry, an ambiguous delivery, or a rejection that states who must act."""
    with open_channel("slack", tmp_path) as harness:
        assert isinstance(harness.fake, FakeSlack)
        harness.fake.refuse.append(word)
        outcome = harness.sender.send(make_action("test"), ())
        assert isinstance(outcome, expected), outcome
        assert word in outcome.why
        if isinstance(outcome, Rejected):
            assert outcome.who == who
            assert outcome.hint
        assert not harness.fake.messages


@pytest.mark.parametrize("occasion", ["first-failure", "still-failing", "summary"])
def test_slack_lookup_finds_its_own_message(occasion: Occasion, tmp_path: Path) -> None:
    """After a request without a response, the lookup finds the message by key in the channel, the thread or the edited post."""
    with open_channel("slack", tmp_path) as harness:
        harness.send(make_action(occasion, 1))
        assert isinstance(harness.sender.look_up(make_action(occasion, 2), tuple(harness.told)), NotFound)
        harness.faulty.faults.append("cut-after")
        assert isinstance(harness.send(make_action(occasion, 2)), MaybeDelivered)
        found = harness.sender.look_up(make_action(occasion, 2), tuple(harness.told))
        assert isinstance(found, Found), found
        for number in range(3, 8):
            harness.send(make_action(occasion, number))
        if occasion != "summary":  # the message is now on a later page
            assert harness.sender.look_up(make_action(occasion, 2), tuple(harness.told)) == found


def test_slack_lookup_fails_without_the_history_scope(tmp_path: Path) -> None:
    """A missing scope is a permanent lookup failure, not evidence that the message is absent."""
    with open_channel("slack", tmp_path, handler=FakeSlack(scopes=frozenset({"chat:write"}))) as harness:
        lookup = harness.sender.look_up(make_action("test"), ())
        assert isinstance(lookup, LookupFailed)
        assert "missing_scope" in lookup.why
        assert not lookup.retry


@pytest.mark.parametrize(
    "fault", ["cut-before", HttpResponse(status=500), HttpResponse(status=429), HttpResponse(body=b"<html>")], ids=str
)
def test_failed_lookup_does_not_mean_not_found(fault: Fault, tmp_path: Path) -> None:
    """Only a complete response from Slack shows that a message is absent. After any other response, the lookup is retried."""
    with open_channel("slack", tmp_path, fault) as harness:
        lookup = harness.sender.look_up(make_action("test"), ())
        assert isinstance(lookup, LookupFailed)
        assert lookup.retry


@pytest.mark.parametrize("kind", ["slack", "slack-webhook", "teams"])
def test_only_known_owners_are_mentioned(kind: Kind, tmp_path: Path) -> None:
    """A loud message mentions its owners by their ids in the routes file. Quiet messages and invalid ids mention nobody."""
    with open_channel(kind, tmp_path) as harness:
        assert isinstance(harness.fake, FakeSlack | FakeTeams)
        harness.sender.send(make_action("still-failing"), ())
        assert harness.fake.pinged == []
        harness.sender.send(make_action("environment-dirty"), ())
        teams = ["mesh@acme.example", "11111111-2222-3333-4444-555555555555"]
        assert harness.fake.pinged == (teams if kind == "teams" else ["S0MESHTEAM", "U0JO"])


def test_teams_receipt_does_not_claim_the_card_was_shown(tmp_path: Path, golden) -> None:
    """Status 202 counts as delivered, and the receipt notes that Teams did not confirm displaying the card."""
    with open_channel("teams", tmp_path) as harness:
        outcome = harness.send(make_action("test"))
        assert isinstance(outcome, Delivered)
        assert not outcome.receipt.shown
        assert outcome.receipt.note == golden


@pytest.mark.parametrize("kind", ["slack-webhook", "teams", "webhook", "alertmanager"])
def test_channels_without_lookup_resend_when_unsure(kind: Kind, tmp_path: Path) -> None:
    """A channel that cannot look up messages reports a lookup failure and has the ambiguity policy ``repeat``."""
    with open_channel(kind, tmp_path) as harness:
        assert isinstance(harness.sender.look_up(make_action("test"), ()), LookupFailed)
        assert harness.sender.ambiguity_policy == "repeat"


def test_resent_webhook_keeps_its_key(tmp_path: Path) -> None:
    """A webhook that is resent after a dropped connection has the same key, so the receiver can deduplicate it."""
    with open_channel("webhook", tmp_path, "cut-after") as harness:
        assert isinstance(harness.send(make_action("recovered")), MaybeDelivered)
        assert isinstance(harness.send(make_action("recovered")), Delivered)
        assert isinstance(harness.fake, Receiver)
        ((key, document),) = harness.fake.messages.items()
        assert len(harness.fake.again) == 1
        assert (document["version"], document["occasion"], document["key"]) == (1, "recovered", key)


def test_signature_is_valid_only_for_its_body_key_and_time() -> None:
    """Verification fails for a different body, key or time, and for a malformed header."""
    body = b'{"a":1}'
    header = signature(SECRET, body, at_s=1000)
    assert verified(SECRET, body, header, now_s=1000 + TOLERANCE_S)
    assert not verified(SECRET, body, header, now_s=1001 + TOLERANCE_S)
    assert not verified(SECRET, body, header, now_s=999 - TOLERANCE_S)
    assert not verified(SECRET, body + b" ", header, now_s=1000)
    assert not verified(SECRET + "x", body, header, now_s=1000)
    assert not verified(SECRET, body, header.replace("t=1000", "t=1001"), now_s=1000)
    for wrong in ("", "v1=00", header.upper(), f"{header},v1=00", f"{header}\n"):
        assert not verified(SECRET, body, wrong, now_s=1000)


def test_alert_keeps_its_labels_when_renewed_and_resolved(tmp_path: Path) -> None:
    """Firing, renewing and resolving use the same labels, and only a recovery ends the alert before it expires."""
    with open_channel("alertmanager", tmp_path) as harness:
        for occasion in ("first-failure", "changed", "recovered"):
            harness.send(make_action(occasion))
        assert isinstance(harness.fake, FakeAlertmanager)
        fired, renewed, ended = harness.fake.alerts
        assert fired["labels"] == renewed["labels"] == ended["labels"]
        assert fired["endsAt"] == "2026-01-02T12:01:00.000Z"
        assert ended["endsAt"] == "2026-01-01T00:01:00.000Z"
        assert [delivery.receipt.did for delivery in harness.told if delivery.receipt] == ["fired", "fired", "resolved"]


def test_alert_expiry_is_counted_from_the_send_time(tmp_path: Path) -> None:
    """An alert that waited a weekend in the outbox must still fire, and Alertmanager drops expired alerts."""
    with open_channel("alertmanager", tmp_path) as harness:
        assert isinstance(harness.fake, FakeAlertmanager)
        outcome = harness.send(make_action("first-failure", at=START - 3 * 24 * 3600 * 10**9))
        assert isinstance(outcome, Delivered)
        assert outcome.receipt.did == "fired"
        assert harness.fake.alerts[0]["startsAt"] == "2025-12-29T00:00:00.000Z"
        assert harness.fake.alerts[0]["endsAt"] == "2026-01-02T12:00:00.000Z"


def test_recovery_with_an_unsure_message_does_not_resolve_the_alert(tmp_path: Path) -> None:
    """A recovery whose message has the tone ``unsure`` keeps the alert firing, because a pass needs evidence."""
    with open_channel("alertmanager", tmp_path) as harness:
        outcome = harness.send(make_action("recovered", message=OCCASIONS["gate-blocked"]))
        assert isinstance(outcome, Delivered)
        assert outcome.receipt.did == "fired"


def test_recovery_with_a_neutral_message_resolves_the_alert(tmp_path: Path) -> None:
    """A missing nightly run that reports again resolves its alert, even if that run failed."""
    neutral = OCCASIONS["test"].__class__(title="the nightly run is reporting again", lead="it failed", tone="neutral")
    with open_channel("alertmanager", tmp_path) as harness:
        outcome = harness.send(make_action("recovered", message=neutral))
        assert isinstance(outcome, Delivered)
        assert outcome.receipt.did == "resolved"


def test_alert_annotations_cannot_mention_slack_users(tmp_path: Path) -> None:
    """Slack's mention syntax is neutralised, because Alertmanager forwards annotations to Slack unescaped."""
    with open_channel("alertmanager", tmp_path) as harness:
        title = "<!channel> <@U123> <#C1> is down"
        rendered = harness.sender.render(
            make_action("test", message=OCCASIONS["test"].__class__(title=title, lead=title, tone="bad")), ()
        )
        assert "<!" not in rendered.body
        assert "<@" not in rendered.body


def test_teams_card_text_is_not_rendered_as_markdown(tmp_path: Path) -> None:
    """Message text goes into ``TextRun`` elements. Only mentions use ``TextBlock``, which interprets Markdown."""
    with open_channel("teams", tmp_path) as harness:
        card = json.loads(harness.sender.render(make_action("first-failure"), ()).body)
        assert {one["type"] for one in walk_objects(card["attachments"][0]["content"]["body"]) if "text" in one} == {
            "TextRun",
            "TextBlock",
        }
        blocks = [one["text"] for one in walk_objects(card) if one.get("type") == "TextBlock"]
        assert blocks == ["<at>mesh team</at>"]


@pytest.mark.parametrize("kind", HTTP_KINDS)
def test_preview_equals_the_sent_request(kind: Kind, tmp_path: Path) -> None:
    """A preview shows exactly the body that is sent, and its size is within the budget."""
    with open_channel(kind, tmp_path) as harness:
        rendered = harness.sender.render(make_action("first-failure", at=START), ())
        harness.sender.send(make_action("first-failure", at=START), ())
        (request,) = harness.faulty.requests
        assert json.loads(request.body) == json.loads(rendered.body)
        assert 0 < rendered.size <= rendered.budget
        assert not rendered.dropped


@pytest.mark.parametrize("kind", ["slack", "webhook", "alertmanager"])
def test_messages_of_two_projects_are_distinguishable(kind, tmp_path):
    """The request body includes the project's area, so a service can distinguish otherwise identical messages."""
    with open_channel(kind, tmp_path) as harness:
        first, second = (harness.sender.render(make_action("first-failure", area=area), ()).body for area in ("", "two_1f"))
    assert ("@two_1f" in first, "@two_1f" in second) == (False, True)
