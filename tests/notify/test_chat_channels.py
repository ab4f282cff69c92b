"""Tests of the Slack, Teams, webhook and Alertmanager senders against validating fakes, with and without server faults."""

from __future__ import annotations

import json
import ssl
from pathlib import Path
from typing import get_args

import pytest
from chat_contract import walk
from chat_world import (
    HTTP_KINDS,
    OCCASIONS,
    SECRET,
    START,
    FakeAlertmanager,
    Kind,
    action,
    arrived,
    complaints,
    opened,
    settings,
    world,
)
from fake_slack import FakeSlack
from fake_teams import FakeTeams
from msgspec import structs
from served import Fault, certificates, closed_address, served
from webhook_receiver import Receiver

from meshkit_chaos.measure.loopback_http_server import HttpResponse
from meshkit_chaos.notify.delivery_types import (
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
from meshkit_chaos.slo import Duration


@pytest.fixture(scope="module")
def untrusted(tmp_path_factory: pytest.TempPathFactory) -> ssl.SSLContext:
    return certificates(tmp_path_factory.mktemp("tls"))


def test_every_occasion_has_a_sample() -> None:
    """Every occasion has a sample message, so the tests below cover all of them."""
    assert OCCASIONS.keys() == set(get_args(Occasion))


@pytest.mark.parametrize("kind", HTTP_KINDS)
def test_every_occasion_arrives_as_the_contract_wants(kind: Kind, tmp_path: Path) -> None:
    """The fake service accepts the message for each occasion and finds no contract violation."""
    with world(kind, tmp_path) as here:
        outcomes = [here.sender.send(action(occasion), ()) for occasion in OCCASIONS]
        assert all(isinstance(outcome, Delivered) for outcome in outcomes), outcomes
        assert len(arrived(here.fake)) == len(OCCASIONS)
        assert not complaints(here.fake)


FAULTS: list[tuple[Fault, type[SendOutcome]]] = [
    (HttpResponse(status=429), RetryLater),
    (HttpResponse(status=429, headers={"Retry-After": "30"}), RetryLater),
    (HttpResponse(status=500, body=b"<html>oh</html>"), MaybeDelivered),
    (HttpResponse(status=503, headers={"Retry-After": "9"}), RetryLater),
    (HttpResponse(status=401, body=b'{"message":"expired"}'), Rejected),
    (HttpResponse(status=413), Rejected),
    ("cut-before", MaybeDelivered),
    ("cut-after", MaybeDelivered),
    ("silent", MaybeDelivered),
    ("late", MaybeDelivered),
    ("drip", MaybeDelivered),
]


@pytest.mark.parametrize(("fault", "expected"), FAULTS, ids=str)
@pytest.mark.parametrize("kind", HTTP_KINDS)
def test_every_fault_is_told_apart(kind: Kind, fault: Fault, expected: type[SendOutcome], tmp_path: Path) -> None:
    """A message that may have arrived is ambiguous, one that did not arrive is retried, and a permanent error
    is a rejection.
    """
    with world(
        kind, tmp_path, fault, timeout="400ms" if isinstance(fault, str) and not fault.startswith("cut") else "20s"
    ) as here:
        outcome = here.sender.send(action("first-failure"), ())
        assert isinstance(outcome, expected), outcome
        assert len(here.faulty.requests) == 1
        assert outcome.why
        if isinstance(outcome, RetryLater) and isinstance(fault, HttpResponse) and "Retry-After" in fault.headers:
            assert outcome.after == Duration.of_seconds(int(fault.headers["Retry-After"]))
            assert outcome.everybody


@pytest.mark.parametrize("kind", HTTP_KINDS)
def test_nobody_listens_and_no_such_name(kind: Kind, tmp_path: Path) -> None:
    """Without a connection the message cannot have arrived, so it is safe to retry."""
    for url in (closed_address(), "https://nobody.invalid"):
        channel, variables = settings(kind, url, timeout="5s")
        outcome = opened(channel, variables, tmp_path).send(action("test"), ())
        assert isinstance(outcome, RetryLater), outcome


@pytest.mark.parametrize("kind", HTTP_KINDS)
def test_a_server_that_cannot_prove_who_it_is(kind: Kind, untrusted: ssl.SSLContext, tmp_path: Path) -> None:
    """Nothing is sent to a server with an untrusted certificate, so it is safe to retry."""
    fake = FakeSlack()
    with served(fake, tls=untrusted) as url:
        channel, variables = settings(kind, url)
        assert isinstance(opened(channel, variables, tmp_path).send(action("test"), ()), RetryLater)
    assert not fake.messages


@pytest.mark.parametrize("kind", HTTP_KINDS)
def test_an_oversized_answer(kind: Kind, tmp_path: Path) -> None:
    """A truncated body confirms nothing, except for the generic webhook, whose body has no required form."""
    with world(kind, tmp_path, "oversized") as here:
        outcome = here.sender.send(action("test"), ())
        assert isinstance(outcome, Delivered if kind == "webhook" else MaybeDelivered), outcome


@pytest.mark.parametrize("kind", HTTP_KINDS)
def test_no_secret_gets_out(kind: Kind, tmp_path: Path) -> None:
    """No secret appears in a preview, in the sender's repr, or in an error whose response echoes the secret."""
    _, variables = settings(kind, "http://127.0.0.1:9")
    hidden = [value for name, value in variables.items() if name != "ADDRESS"]
    if "ADDRESS" in variables and kind != "webhook":
        hidden.append(variables["ADDRESS"].rpartition("/" if kind == "slack-webhook" else "sig=")[2])
    said = json.dumps({"error": " ".join(variables.values()), "path": hidden}).encode()
    with world(kind, tmp_path, HttpResponse(status=403, body=said)) as here:
        shown = str(here.sender.render(action("test"), ()))
        outcome = here.sender.send(action("test"), ())
        texts = [shown, str(outcome), repr(here.sender)]
    assert isinstance(outcome, Rejected)
    assert not [secret for secret in hidden for text in texts if secret in text]


def test_slack_begins_anew_in_another_channel(tmp_path: Path) -> None:
    """After the routes file names another Slack channel, messages in the old channel are neither replied to nor edited."""
    with world("slack", tmp_path) as here:
        here.send(action("summary", 1))
        receipt = here.told[0].receipt
        assert receipt is not None
        before = structs.replace(receipt, details={**receipt.details, "asked": "C0BEFORE"})
        here.told = [structs.replace(here.told[0], receipt=before)]
        here.send(action("summary", 2))
        here.told.pop()
        here.send(action("still-failing"))
        assert isinstance(here.fake, FakeSlack)
        assert ["thread_ts" in one for one in here.fake.messages] == [False, False, False]


def test_slack_answers_in_the_thread_and_edits_its_first_message(tmp_path: Path) -> None:
    """Later messages are replies to the first message of their thread, but a summary edits the first message."""
    with world("slack", tmp_path) as here:
        here.send(action("first-failure"))
        here.send(action("still-failing"))
        loud = here.send(action("environment-dirty"))
        assert isinstance(here.fake, FakeSlack)
        first, answer, broadcast = here.fake.messages
        assert "thread_ts" not in first
        assert (answer["thread_ts"], answer["reply_broadcast"]) == (first["ts"], False)
        assert (broadcast["thread_ts"], broadcast["reply_broadcast"]) == (first["ts"], True)
        assert isinstance(loud, Delivered)
    with world("slack", tmp_path) as here:
        here.send(action("summary", 1))
        edited = here.send(action("summary", 2, message=OCCASIONS["recovered"]))
        assert isinstance(here.fake, FakeSlack)
        (only,) = here.fake.messages
        assert "Recovered" in only["text"]
        assert isinstance(edited, Delivered)
        assert edited.receipt.did == "edited"


@pytest.mark.parametrize("occasion", ["summary", "still-failing"])
def test_slack_writes_anew_where_the_first_message_is_gone(occasion: Occasion, tmp_path: Path) -> None:
    """If the message to edit or reply to was deleted, the notification is posted as a new message."""
    with world("slack", tmp_path) as here:
        here.send(action(occasion, 1))
        assert isinstance(here.fake, FakeSlack)
        here.fake.messages.clear()
        assert isinstance(here.send(action(occasion, 2)), Delivered)
        (only,) = here.fake.messages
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
def test_what_slacks_words_mean(word: str, expected: type[SendOutcome], who: str, tmp_path: Path) -> None:
    """Each Slack error code becomes a retry, an ambiguous delivery, or a rejection that states who must act."""
    with world("slack", tmp_path) as here:
        assert isinstance(here.fake, FakeSlack)
        here.fake.refuse.append(word)
        outcome = here.sender.send(action("test"), ())
        assert isinstance(outcome, expected), outcome
        assert word in outcome.why
        if isinstance(outcome, Rejected):
            assert outcome.who == who
            assert outcome.hint
        assert not here.fake.messages


@pytest.mark.parametrize("occasion", ["first-failure", "still-failing", "summary"])
def test_slack_finds_what_it_wrote(occasion: Occasion, tmp_path: Path) -> None:
    """After a request without a response, the lookup finds the message by key in the channel, the thread or the edited post."""
    with world("slack", tmp_path, timeout="1s") as here:
        here.send(action(occasion, 1))
        assert isinstance(here.sender.look_up(action(occasion, 2), tuple(here.told)), NotFound)
        here.faulty.faults.append("cut-after")
        assert isinstance(here.send(action(occasion, 2)), MaybeDelivered)
        found = here.sender.look_up(action(occasion, 2), tuple(here.told))
        assert isinstance(found, Found), found
        for number in range(3, 8):
            here.send(action(occasion, number))
        if occasion != "summary":  # the message is now on a later page
            assert here.sender.look_up(action(occasion, 2), tuple(here.told)) == found


def test_slack_cannot_look_without_the_right_to(tmp_path: Path) -> None:
    """A missing scope is a permanent lookup failure, not evidence that the message is absent."""
    with world("slack", tmp_path, handler=FakeSlack(scopes=frozenset({"chat:write"}))) as here:
        look = here.sender.look_up(action("test"), ())
        assert isinstance(look, LookupFailed)
        assert "missing_scope" in look.why
        assert not look.retry


@pytest.mark.parametrize(
    "fault", ["cut-before", HttpResponse(status=500), HttpResponse(status=429), HttpResponse(body=b"<html>")], ids=str
)
def test_a_look_that_failed_is_not_an_absence(fault: Fault, tmp_path: Path) -> None:
    """Only a complete response from Slack shows that a message is absent. After any other response, the lookup is retried."""
    with world("slack", tmp_path, fault) as here:
        look = here.sender.look_up(action("test"), ())
        assert isinstance(look, LookupFailed)
        assert look.retry


@pytest.mark.parametrize("kind", ["slack", "slack-webhook", "teams"])
def test_only_who_is_named_and_known_is_pinged(kind: Kind, tmp_path: Path) -> None:
    """A loud message mentions its owners by their ids in the routes file. Quiet messages and invalid ids mention nobody."""
    with world(kind, tmp_path) as here:
        assert isinstance(here.fake, FakeSlack | FakeTeams)
        here.sender.send(action("still-failing"), ())
        assert here.fake.pinged == []
        here.sender.send(action("environment-dirty"), ())
        teams = ["mesh@acme.example", "11111111-2222-3333-4444-555555555555"]
        assert here.fake.pinged == (teams if kind == "teams" else ["S0MESHTEAM", "U0JO"])


def test_teams_does_not_promise_that_it_was_shown(tmp_path: Path, golden) -> None:
    """Status 202 counts as delivered, and the receipt notes that Teams did not confirm displaying the card."""
    with world("teams", tmp_path) as here:
        outcome = here.send(action("test"))
        assert isinstance(outcome, Delivered)
        assert not outcome.receipt.shown
        assert outcome.receipt.note == golden


@pytest.mark.parametrize("kind", ["slack-webhook", "teams", "webhook", "alertmanager"])
def test_channels_that_cannot_be_asked_say_so(kind: Kind, tmp_path: Path) -> None:
    """A channel that cannot look up messages reports a lookup failure and has the ambiguity policy ``repeat``."""
    with world(kind, tmp_path) as here:
        assert isinstance(here.sender.look_up(action("test"), ()), LookupFailed)
        assert here.sender.ambiguity_policy == "repeat"


def test_a_webhook_that_came_twice_is_one_message(tmp_path: Path) -> None:
    """A webhook that is resent after a dropped connection has the same key, so the receiver can deduplicate it."""
    with world("webhook", tmp_path, "cut-after") as here:
        assert isinstance(here.send(action("recovered")), MaybeDelivered)
        assert isinstance(here.send(action("recovered")), Delivered)
        assert isinstance(here.fake, Receiver)
        ((key, document),) = here.fake.messages.items()
        assert len(here.fake.again) == 1
        assert (document["version"], document["occasion"], document["key"]) == (1, "recovered", key)


def test_a_signature_holds_for_these_bytes_now_only() -> None:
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


def test_an_alert_is_renewed_and_ended_by_its_labels(tmp_path: Path) -> None:
    """Firing, renewing and resolving use the same labels, and only a recovery ends the alert before it expires."""
    with world("alertmanager", tmp_path) as here:
        for occasion in ("first-failure", "changed", "recovered"):
            here.send(action(occasion))
        assert isinstance(here.fake, FakeAlertmanager)
        fired, renewed, ended = here.fake.alerts
        assert fired["labels"] == renewed["labels"] == ended["labels"]
        assert fired["endsAt"] == "2026-01-02T12:01:00.000Z"
        assert ended["endsAt"] == "2026-01-01T00:01:00.000Z"
        assert [told.receipt.did for told in here.told if told.receipt] == ["fired", "fired", "resolved"]


def test_an_alert_lasts_from_when_it_is_sent(tmp_path: Path) -> None:
    """An alert that waited a weekend in the outbox must still fire, and Alertmanager drops expired alerts."""
    with world("alertmanager", tmp_path) as here:
        assert isinstance(here.fake, FakeAlertmanager)
        outcome = here.send(action("first-failure", at=START - 3 * 24 * 3600 * 10**9))
        assert isinstance(outcome, Delivered)
        assert outcome.receipt.did == "fired"
        assert here.fake.alerts[0]["startsAt"] == "2025-12-29T00:00:00.000Z"
        assert here.fake.alerts[0]["endsAt"] == "2026-01-02T12:00:00.000Z"


def test_no_alert_is_ended_without_a_good_message(tmp_path: Path) -> None:
    """A recovery whose message has the tone ``unsure`` keeps the alert firing, because a pass needs evidence."""
    with world("alertmanager", tmp_path) as here:
        outcome = here.send(action("recovered", message=OCCASIONS["gate-blocked"]))
        assert isinstance(outcome, Delivered)
        assert outcome.receipt.did == "fired"


def test_what_is_over_without_good_news_ends_its_alert(tmp_path: Path) -> None:
    """A missing nightly run that reports again resolves its alert, even if that run failed."""
    came = OCCASIONS["test"].__class__(title="the nightly run is reporting again", lead="it failed", tone="neutral")
    with world("alertmanager", tmp_path) as here:
        outcome = here.send(action("recovered", message=came))
        assert isinstance(outcome, Delivered)
        assert outcome.receipt.did == "resolved"


def test_an_alert_does_not_pass_a_ping_on_to_slack(tmp_path: Path) -> None:
    """Slack's mention syntax is neutralised, because Alertmanager forwards annotations to Slack unescaped."""
    with world("alertmanager", tmp_path) as here:
        title = "<!channel> <@U123> <#C1> is down"
        rendered = here.sender.render(
            action("test", message=OCCASIONS["test"].__class__(title=title, lead=title, tone="bad")), ()
        )
        assert "<!" not in rendered.body
        assert "<@" not in rendered.body


def test_texts_of_cards_are_runs_without_markdown(tmp_path: Path) -> None:
    """Message text goes into ``TextRun`` elements. Only mentions use ``TextBlock``, which interprets Markdown."""
    with world("teams", tmp_path) as here:
        card = json.loads(here.sender.render(action("first-failure"), ()).body)
        assert {one["type"] for one in walk(card["attachments"][0]["content"]["body"]) if "text" in one} == {
            "TextRun",
            "TextBlock",
        }
        blocks = [one["text"] for one in walk(card) if one.get("type") == "TextBlock"]
        assert blocks == ["<at>mesh team</at>"]


@pytest.mark.parametrize("kind", HTTP_KINDS)
def test_what_is_rendered_is_what_is_sent(kind: Kind, tmp_path: Path) -> None:
    """A preview shows exactly the body that is sent, and its size is within the budget."""
    with world(kind, tmp_path) as here:
        rendered = here.sender.render(action("first-failure", at=START), ())
        here.sender.send(action("first-failure", at=START), ())
        (request,) = here.faulty.requests
        assert json.loads(request.body) == json.loads(rendered.body)
        assert 0 < rendered.size <= rendered.budget
        assert not rendered.dropped


@pytest.mark.parametrize("kind", ["slack", "webhook", "alertmanager"])
def test_a_service_can_tell_the_messages_of_two_projects_apart(kind, tmp_path):
    """The request body includes the project's area, so a service can distinguish otherwise identical messages."""
    with world(kind, tmp_path) as here:
        first, second = (here.sender.render(action("first-failure", area=area), ()).body for area in ("", "two_1f"))
    assert ("@two_1f" in first, "@two_1f" in second) == (False, True)
