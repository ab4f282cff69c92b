"""Tests of the mail channel against a real SMTP server with TLS and a password: the mail's content, and each failure."""

import email
import socket
import ssl
import time
from email.message import EmailMessage
from email.policy import default
from pathlib import Path

import pytest

from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.notify.channels.protocol import Sender
from meshkit_chaos.notify.channels.transport import ServerReach
from meshkit_chaos.notify.messages.content import Fact, Message
from meshkit_chaos.notify.model import (
    Delivered,
    Delivery,
    LookupFailed,
    MaybeDelivered,
    Rejected,
    RetryLater,
    SendOutcome,
)
from meshkit_chaos.scenario.environment.settings import SecretRef, TlsFiles
from meshkit_chaos.slo import Duration
from tests.support.notify.chat_harness import OCCASIONS, START, mail_settings, make_action, open_test_sender
from tests.support.notify.mail_server import PASSWORD, USER, Mailbox, mail_server, raw_server, reply_in_sequence
from tests.support.notify.threaded_server import closed_address, create_certificates

TRUSTED_CONNECTION = ServerReach(timeout=Duration.parse("20s"), tls=TlsFiles(ca="ca.pem"))


@pytest.fixture(scope="module")
def tls(tmp_path_factory: pytest.TempPathFactory) -> tuple[Path, ssl.SSLContext]:
    folder = tmp_path_factory.mktemp("tls")
    return folder, create_certificates(folder)


def open_mail_sender(folder: Path, port: int, *, password: str = PASSWORD, **more: object) -> Sender:
    settings = mail_settings(port, **{"user": USER, "password": SecretRef(env="PASSWORD"), "reach": TRUSTED_CONNECTION, **more})
    return open_test_sender(settings, {"PASSWORD": password}, folder)


@pytest.mark.parametrize("security", ["starttls", "tls"])
def test_a_mail_arrives_over_verified_tls_with_a_password(security: str, tls: tuple[Path, ssl.SSLContext]) -> None:
    """The mail reaches all recipients from the configured sender, with a plain-text and an HTML body."""
    box = Mailbox()
    with mail_server(box, tls[0], security=security, tls=tls[1]) as port:
        outcome = open_mail_sender(tls[0], port, security=security).send(make_action("first-failure"), ())
    assert isinstance(outcome, Delivered), outcome
    ((people, mail),) = box.mails
    assert box.users == [USER]
    assert people == ["team@acme.example", "releases@acme.example", "mesh@acme.example"]
    assert mail["Cc"] == "mesh@acme.example"
    assert mail["From"] == "chaos@acme.example"
    assert mail["Subject"] == OCCASIONS["first-failure"].title
    assert outcome.receipt.reference == mail["Message-ID"]
    text, html = mail.get_body(("plain",)), mail.get_body(("html",))
    assert text is not None
    assert html is not None
    for part in (text.get_content(), html.get_content()):
        for expected in ("9.2s to 9.4s", "▁", "meshkit-chaos run", "0b1e77d", "https://chaos.acme.example/01KG/report.html"):
            assert expected in part, expected


def test_resent_mail_keeps_its_id_and_replies_reference_it(tls: tuple[Path, ssl.SSLContext]) -> None:
    """Mail clients can deduplicate a resent mail by its Message-ID, and thread later mails by their references."""
    box = Mailbox()
    with mail_server(box, tls[0], tls=tls[1]) as port:
        mail_sender = open_mail_sender(tls[0], port)
        first, second = make_action("first-failure"), make_action("still-failing")
        earlier = (Delivery(action=first, state="delivered"),)
        for one, before in ((first, ()), (first, ()), (second, earlier)):
            assert isinstance(mail_sender.send(one, before), Delivered)
    one, again, answer = (mail for _, mail in box.mails)
    assert one["Message-ID"] == again["Message-ID"] != answer["Message-ID"]
    assert box.raw[0] == box.raw[1], "the very same bytes"
    assert answer["In-Reply-To"] == answer["References"] == one["Message-ID"]
    assert "In-Reply-To" not in one


@pytest.mark.parametrize(
    ("command", "reply", "expected"),
    [
        ("MAIL", "451 try later", RetryLater),
        ("MAIL", "550 no such sender", Rejected),
        ("DATA", "452 out of room", RetryLater),
        ("DATA", "552 too large", Rejected),
        ("DATA", "554 looks like spam", Rejected),
        ("DATA", "200 OK", MaybeDelivered),
        ("DATA", "221 closing the connection", MaybeDelivered),
        ("DATA", "354 go on", MaybeDelivered),
        ("DATA", "drop after", MaybeDelivered),
        ("DATA", "drop before", MaybeDelivered),
        ("RCPT", "450 greylisted", Delivered),
    ],
)
def test_smtp_reply_maps_to_the_right_outcome(
    command: str, reply: str, expected: type[SendOutcome], tls: tuple[Path, ssl.SSLContext]
) -> None:
    """A 4xx reply is temporary and a 5xx reply permanent. An unexpected reply or disconnect after the data is ambiguous."""
    box = Mailbox(replies={command: [reply]})
    with mail_server(box, tls[0], tls=tls[1]) as port:
        outcome = open_mail_sender(tls[0], port).send(make_action("test"), ())
    assert isinstance(outcome, expected), outcome


def test_outcome_depends_on_which_recipients_are_rejected(tls: tuple[Path, ssl.SSLContext], golden) -> None:
    """If some recipients are rejected, the receipt names them.

    If all are, the mail is rejected, or retried if one got a 4xx.
    """
    for replies, expected in (
        (["550 unknown"], Delivered),
        (["550 unknown", "550 unknown"], Rejected),
        (["550 unknown", "450 later"], RetryLater),
    ):
        box = Mailbox(replies={"RCPT": list(replies)})
        with mail_server(box, tls[0], tls=tls[1]) as port:
            outcome = open_mail_sender(tls[0], port).send(make_action("test"), ())
        assert isinstance(outcome, expected), outcome
        if isinstance(outcome, Delivered):
            assert outcome.receipt.note == golden


def test_wrong_password_is_rejected_without_leaking_it(tls: tuple[Path, ssl.SSLContext]) -> None:
    """A wrong password is an error for the operator to fix, and the error does not contain the password."""
    box = Mailbox()
    with mail_server(box, tls[0], tls=tls[1]) as port:
        outcome = open_mail_sender(tls[0], port, password="a-wrong-one").send(make_action("test"), ())
    assert isinstance(outcome, Rejected), outcome
    assert outcome.who == "operator"
    assert "a-wrong-one" not in str(outcome)
    assert not box.mails


def test_untrusted_certificate_blocks_the_mail(tls: tuple[Path, ssl.SSLContext]) -> None:
    """No mail is sent to a server with an untrusted certificate, with either STARTTLS or implicit TLS."""
    box = Mailbox()
    for security in ("starttls", "tls"):
        with mail_server(box, tls[0], security=security, tls=tls[1]) as port:
            outcome = open_mail_sender(tls[0], port, security=security, reach=ServerReach()).send(make_action("test"), ())
        assert isinstance(outcome, RetryLater), outcome
        assert "certificate" in outcome.why.lower()
    assert not box.mails


def test_no_starttls_means_nothing_is_sent(tmp_path: Path) -> None:
    """If STARTTLS is configured but the server does not offer it, the mail is not sent unencrypted."""
    box = Mailbox()
    with mail_server(box, tmp_path, security="none", auth=False) as port:
        outcome = open_mail_sender(tmp_path, port, reach=ServerReach()).send(make_action("test"), ())
        assert isinstance(outcome, Rejected), outcome
        assert not box.mails
        plain = open_test_sender(mail_settings(port, security="none"), {}, tmp_path).send(make_action("test"), ())
        assert isinstance(plain, Delivered), "where the operator asks for no TLS, and there is no password, it is sent"


EHLO = b"250-localhost\r\n250 8BITMIME\r\n"


@pytest.mark.parametrize(
    ("replies", "then", "expected"),
    [
        ((), "close", RetryLater),
        ((), "silent", RetryLater),
        ((b"554 go away\r\n",), "close", Rejected),
        ((b"421 too busy\r\n",), "close", RetryLater),
        ((b"HTTP/1.1 400 Bad Request\r\n\r\n",), "close", RetryLater),
        ((b"220 hi\r\n", b"2" * 100_000), "close", RetryLater),
        ((b"220 hi\r\n", EHLO), "silent", RetryLater),
        ((b"220 hi\r\n", EHLO, b"250 ok\r\n", b"250 ok\r\n", b"250 ok\r\n"), "close", RetryLater),
        ((b"220 hi\r\n", EHLO, b"250 ok\r\n", b"250 ok\r\n", b"250 ok\r\n", b"354 go\r\n"), "close", MaybeDelivered),
        ((b"220 hi\r\n", EHLO, b"250 ok\r\n", b"250 ok\r\n", b"250 ok\r\n", b"354 go\r\n"), "silent", MaybeDelivered),
    ],
)
def test_aborted_smtp_session_maps_to_the_right_outcome(
    replies: tuple[bytes, ...], then: str, expected: type[SendOutcome], tmp_path: Path
) -> None:
    """A session that breaks before the server accepts DATA delivered nothing, a later break is ambiguous, and neither hangs."""
    with raw_server(reply_in_sequence(*replies, then=then)) as port:
        settings = mail_settings(port, security="none", timeout="500ms" if then == "silent" else "20s")
        outcome = open_test_sender(settings, {}, tmp_path).send(make_action("test"), ())
    assert isinstance(outcome, expected), outcome


def test_slow_greeting_times_out(tmp_path: Path) -> None:
    """The timeout also applies to a server that sends its greeting one byte at a time."""

    def drip(connection: socket.socket) -> None:
        for _ in range(200):
            connection.sendall(b"2")
            time.sleep(0.05)  # the delay is what this test is about

    with raw_server(drip) as port:
        outcome = open_test_sender(mail_settings(port, security="none", timeout="400ms"), {}, tmp_path).send(
            make_action("test"), ()
        )
    assert isinstance(outcome, RetryLater)
    assert "400ms" in outcome.why


def test_connection_or_dns_failure_is_retried(tmp_path: Path) -> None:
    """Without a connection the mail cannot have arrived, so it is safe to retry."""
    port = int(closed_address().rpartition(":")[2])
    for server in ("127.0.0.1", "nobody.invalid"):
        outcome = open_test_sender(mail_settings(port, server=server, timeout="20s"), {}, tmp_path).send(
            make_action("test"), ()
        )
        assert isinstance(outcome, RetryLater), outcome


def test_mail_has_no_lookup_and_resends_when_unsure(tmp_path: Path) -> None:
    """A mail server cannot be queried, so an ambiguous mail is sent again."""
    mail_sender = open_test_sender(mail_settings(25), {}, tmp_path)
    assert isinstance(mail_sender.look_up(make_action("test"), ()), LookupFailed)
    assert mail_sender.ambiguity_policy == "repeat"


def test_password_without_tls_is_rejected(tmp_path: Path, golden) -> None:
    """A channel with a password but no TLS fails to open, so nothing is sent."""
    with pytest.raises(CannotRun) as raised:
        open_mail_sender(tmp_path, 25, security="none")
    assert str(raised.value) == golden


@pytest.mark.parametrize(
    ("written", "name"),
    [
        ("bo@acme.example", ""),
        ("Bo Müller <bo@acme.example>", "Bo Müller"),
        ('"Müller, Bo" <bo@acme.example>', "Müller, Bo"),
        ("Müller, Bo <bo@acme.example>", "Müller, Bo"),
        ("<bo@acme.example>", ""),
        ("mailto:bo@acme.example", ""),
        ("Bo\r\nBcc: x <bo@acme.example>", "Bo Bcc: x"),
    ],
)
def test_address_with_a_display_name_is_accepted(written: str, name: str, tmp_path: Path) -> None:
    """Addresses are accepted in the forms that mail clients copy, and a display name cannot inject a header."""
    mail_sender = open_test_sender(mail_settings(25, to=(written, "other@acme.example"), sender=written), {}, tmp_path)
    mail = build_and_parse_mail(mail_sender, OCCASIONS["test"])
    first, _ = mail["To"].addresses
    assert (first.display_name, first.addr_spec) == (name, "bo@acme.example")
    assert mail["From"].addresses[0].addr_spec == "bo@acme.example"
    assert mail["Bcc"] is None


def test_long_message_ids_are_not_encoded(tmp_path: Path) -> None:
    """Message ids are written verbatim at any length, because mail clients cannot thread encoded ids."""
    domain = "notifications.chaos-engineering.platform.production.eu-central-1.acme.example"
    mail_sender = open_test_sender(mail_settings(25, sender=f"chaos@{domain}"), {}, tmp_path)
    earlier = tuple(Delivery(action=make_action("first-failure", number), state="delivered") for number in range(1, 4))
    mail, _ = mail_sender._build_mail(make_action("still-failing", 9), earlier)  # type: ignore[attr-defined]  # the test needs the raw bytes
    first = mail_sender._message_id(earlier[0].action.key)  # type: ignore[attr-defined]  # the test needs the raw headers
    written = mail.as_bytes()
    assert f"\r\nIn-Reply-To: {first}\r\nReferences: {first}\r\n <".encode() in written
    assert max(len(line) for line in written.split(b"\r\n\r\n")[0].split(b"\r\n")) < 998
    assert email.message_from_bytes(written, policy=default)["References"].split()[0] == first


def test_a_mail_is_dated_when_it_is_sent(tmp_path: Path) -> None:
    """The Date header has the send time, because a delayed mail would otherwise sort below mails that were already read."""
    mail_sender = open_test_sender(mail_settings(25), {}, tmp_path)
    mail, _ = mail_sender._build_mail(make_action("test", at=START - 4 * 24 * 3600 * 10**9), ())  # type: ignore[attr-defined]  # as above
    assert mail["Date"] == "Thu, 01 Jan 2026 00:00:00 +0000"


@pytest.mark.parametrize(
    "address",
    ["nobody", "@x.org", "a b@x.org", "a@x.org\r\nBcc: c@x.org", "jörg@x.org", "a@b@c", "a@x.org, b@x.org", "B <b@x.org"],
)
def test_invalid_or_unportable_address_is_rejected(address: str, tmp_path: Path, golden) -> None:
    """An address that not every server accepts is rejected by name, so it cannot inject a header."""
    with pytest.raises(CannotRun) as raised:
        open_test_sender(mail_settings(25, to=(address,)), {}, tmp_path)
    assert str(raised.value) == golden


def build_and_parse_mail(here: Sender, message: Message) -> EmailMessage:
    """Build the mail for a message and parse it as a mail client would."""
    mail, _ = here._build_mail(make_action("test", message=message), ())  # type: ignore[attr-defined]  # the tests need the raw bytes
    found = email.message_from_bytes(mail.as_bytes(), policy=default)
    assert isinstance(found, EmailMessage)
    return found


def test_non_ascii_domain_and_text_are_preserved(tmp_path: Path) -> None:
    """An international domain is encoded as Punycode, and the subject and body keep their characters."""
    mail_sender = open_test_sender(mail_settings(25, to=("chaos@bücher.example",)), {}, tmp_path)
    found = build_and_parse_mail(
        mail_sender, Message(title="网格 – Führungswechsel ✗", lead="Ωραία", tone="bad", facts=(Fact(label="ü", value="é"),))
    )
    assert found["To"] == "chaos@xn--bcher-kva.example"
    assert found["Subject"] == "网格 – Führungswechsel ✗"
    body = found.get_body(("plain",))
    assert body is not None
    assert "Ωραία" in body.get_content()


def test_a_title_cannot_add_a_header_or_a_part(tmp_path: Path) -> None:
    """Line breaks of any kind in the title or text cannot add a header or a MIME part."""
    hostile = "x\r\nBcc: victim@x.org\r\n\r\n--=_boundary\u2028\x0bX: y\x00"
    found = build_and_parse_mail(
        open_test_sender(mail_settings(25), {}, tmp_path), Message(title=hostile, lead=f"{hostile}\n.\nQUIT", tone="bad")
    )
    assert found["Bcc"] is None
    assert "victim" in found["Subject"]
    assert [part.get_content_type() for part in found.walk()] == ["multipart/alternative", "text/plain", "text/html"]


def test_a_line_with_a_dot_does_not_end_the_mail(tls: tuple[Path, ssl.SSLContext]) -> None:
    """Text after a line with a single dot, which ends the data in SMTP, still arrives."""
    box = Mailbox()
    with mail_server(box, tls[0], tls=tls[1]) as port:
        open_mail_sender(tls[0], port).send(
            make_action("test", message=Message(title="t", lead="a\n.\n..b\nlast", tone="bad")), ()
        )
    body = box.mails[0][1].get_body(("plain",))
    assert body is not None
    assert "a\n.\n..b\nlast" in body.get_content().replace("\r\n", "\n")
