"""Tests of mail with OAuth 2, from the routes file to a real SMTP server and a validating fake token endpoint."""

import json
import ssl
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import quote_plus

import pytest

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.environments.network.loopback_server import HttpResponse
from meshkit_chaos.environments.sampling.servers.requests import SourceSecrets
from meshkit_chaos.notify.channels.context import SenderContext
from meshkit_chaos.notify.channels.protocol import Sender
from meshkit_chaos.notify.model import Delivered, Rejected, RetryLater, SendOutcome
from meshkit_chaos.notify.routes.loader import load_routing
from meshkit_chaos.scenario.environment.settings import SecretRef
from tests.support.notify.chat_harness import mail_settings, make_action, open_test_sender
from tests.support.notify.fake_token_endpoint import CLIENT_ID, CLIENT_SECRET, REFRESH_TOKEN, SCOPE, FakeTokenEndpoint
from tests.support.notify.mail_server import Mailbox, OauthMailbox, mail_server
from tests.support.notify.threaded_server import Fault, FaultyHandler, create_certificates, serve_in_thread
from tests.support.run.in_process_cli import command

ACCESS_TOKEN = "ya29.a-token-from-an-earlier-step"
VARIABLES = {"SECRET": CLIENT_SECRET, "REFRESH": REFRESH_TOKEN, "READY": ACCESS_TOKEN, "WRONG": "a/wrong+value"}
ACCESS_TOKEN_SETTINGS = {"access_token": {"env": "READY"}}
CLIENT_SETTINGS = {"token_url": "https://login.example/token", "client_id": CLIENT_ID, "client_secret": {"env": "SECRET"}}
TEST_ACTION = make_action("test")


def mail_routes_file(**keys: object) -> bytes:
    email = {"sender": "Chaos <chaos@acme.example>", "to": ["team@acme.example"], "server": "localhost", **keys}
    channels, all_routes = [{"id": "mail", "email": email}], [{"id": "all", "to": ["mail"]}]
    return json.dumps({"version": 1, "project": "mesh", "channels": channels, "routes": all_routes}).encode()


@dataclass
class Provider:
    """A mail server and its token endpoint."""

    box: OauthMailbox
    endpoint: FakeTokenEndpoint
    faulty: FaultyHandler
    url: str
    port: int
    folder: Path
    clock: ManualClock

    def client(self, **changes: object) -> dict[str, object]:
        return {**CLIENT_SETTINGS, "token_url": f"{self.url}/token", "scope": SCOPE, **changes}

    def routes(self, oauth2: object, **keys: object) -> bytes:
        return mail_routes_file(
            **{"port": self.port, "tls": {"ca": str(self.folder / "ca.pem")}, "timeout": "20s", **keys}, oauth2=oauth2
        )

    def sender(self, oauth2: object, **keys: object) -> Sender:
        loaded = load_routing(self.routes(oauth2, **keys), path="routes.yaml")
        assert loaded.value is not None, loaded.problems
        secrets = SourceSecrets(folder=self.folder, variables=VARIABLES)
        return loaded.value.channel("mail").open(SenderContext(secrets=secrets, clock=self.clock, folder=self.folder))

    def leaked(self, text: str) -> list[str]:
        values = [*VARIABLES.values(), *(token[:40] for token in self.endpoint.issued)]
        return [value for value in values if value in text or quote_plus(value) in text]


@pytest.fixture(scope="module")
def tls(tmp_path_factory: pytest.TempPathFactory) -> tuple[Path, ssl.SSLContext]:
    folder = tmp_path_factory.mktemp("tls")
    return folder, create_certificates(folder)


@pytest.fixture
def provider(tls: tuple[Path, ssl.SSLContext]) -> Iterator[Provider]:
    box = OauthMailbox(tokens={ACCESS_TOKEN})
    endpoint = FakeTokenEndpoint(valid=box.tokens)
    faulty = FaultyHandler(endpoint)
    with serve_in_thread(faulty, tls=tls[1]) as url, mail_server(box, tls[0], tls=tls[1]) as port:
        yield Provider(box, endpoint, faulty, url, port, tls[0], ManualClock())


@pytest.mark.parametrize("length", [40, 334, 335, 338, 2000])
def test_client_credentials_grant_logs_in(length: int, provider: Provider) -> None:
    """The channel logs in as the sender's address, whether or not the token fits into the AUTH command."""
    provider.endpoint.token_length = length
    sender = provider.sender(provider.client())
    outcome = sender.send(TEST_ACTION, ())
    assert isinstance(outcome, Delivered), outcome
    assert (provider.box.users, len(provider.box.mails)) == (["chaos@acme.example"], 1)
    assert not provider.leaked(f"{outcome} {sender!r} {sender.render(TEST_ACTION, ())}")


def test_refresh_token_grant_logs_in(provider: Provider) -> None:
    """With `refresh_token`, the refresh token grant is used, and no scope is needed."""
    provider.endpoint.grant = "refresh_token"
    client = {**CLIENT_SETTINGS, "token_url": f"{provider.url}/token", "refresh_token": {"env": "REFRESH"}}
    assert isinstance(provider.sender(client).send(TEST_ACTION, ()), Delivered)
    assert "scope" not in provider.faulty.requests[0].form


def test_given_access_token_and_user_are_used(provider: Provider) -> None:
    """With `access_token`, no token is requested, and `user` replaces the sender's address in the login."""
    provider.box.account = "robot@acme.example"
    sender = provider.sender(ACCESS_TOKEN_SETTINGS, user="robot@acme.example")
    assert isinstance(sender.send(TEST_ACTION, ()), Delivered)
    assert not provider.faulty.requests
    assert not provider.leaked(repr(sender))


@pytest.mark.parametrize(("expires_in", "counts"), [(3599, [1, 1, 2]), ("3599", [1, 1, 2]), (30, [1, 2, 3]), (None, [1, 2, 3])])
def test_a_token_is_reused_until_shortly_before_it_expires(expires_in: object, counts: list[int], provider: Provider) -> None:
    """A token is cached for most of its lifetime, but one with an unknown or very short lifetime is used only once."""
    provider.endpoint.expires_in = expires_in
    sender = provider.sender(provider.client())
    for second, count in zip((0, 3000, 3550), counts, strict=True):
        provider.clock.advance_to(second * 10**9)
        assert isinstance(sender.send(TEST_ACTION, ()), Delivered)
        assert len(provider.endpoint.issued) == count


def test_a_revoked_token_is_replaced_once(provider: Provider) -> None:
    """A rejected cached token leads to a retry with a new one. A rejected new token is a permanent failure."""
    sender = provider.sender(provider.client())
    sender.send(TEST_ACTION, ())
    provider.box.tokens.clear()
    assert [type(sender.send(TEST_ACTION, ())) for _ in range(2)] == [RetryLater, Delivered]
    provider.box.account = "somebody-else@acme.example"
    assert [type(sender.send(TEST_ACTION, ())) for _ in range(2)] == [RetryLater, Rejected]


@pytest.mark.parametrize("challenges", [False, True], ids=["microsoft", "gmail"])
def test_rejected_token_reports_the_final_server_reply(challenges: bool, provider: Provider) -> None:
    """The error has the server's final reply, also if a challenge came first."""
    provider.box.challenges = challenges
    outcome = provider.sender({"access_token": {"env": "WRONG"}}).send(TEST_ACTION, ())
    assert isinstance(outcome, Rejected), outcome
    assert ("535" in outcome.why, "expired" in outcome.hint, outcome.who) == (True, True, "operator")
    assert not provider.box.mails


@pytest.mark.parametrize(
    ("reply", "expected"),
    [
        ("454 4.7.0 try again later", RetryLater),
        ("250 fine", RetryLater),
        ("535 bad token {token}", Rejected),
        ("535 bad token {token:.60}...", Rejected),
        ("501 cannot parse {encoded}", Rejected),
        ("500 unknown command '{encoded:.100}'", Rejected),
    ],
)
def test_failed_login_sends_no_mail_and_leaks_no_token(reply: str, expected: type[SendOutcome], provider: Provider) -> None:
    """Only reply 235 is a successful login. The token is redacted, whether the server echoes it whole, in part or encoded."""
    provider.box.replies["AUTH"] = [reply]
    outcome = provider.sender(provider.client()).send(TEST_ACTION, ())
    assert isinstance(outcome, expected), outcome
    assert ("[secret]" in outcome.why) == ("{" in reply)
    assert not provider.leaked(str(outcome))
    assert not provider.box.mails


@pytest.mark.parametrize(
    ("grant", "changes", "error", "hint"),
    [
        ("client_credentials", {"client_secret": {"env": "WRONG"}}, "invalid_client", "client_secret"),
        ("client_credentials", {"scope": "SMTP.Send"}, "invalid_scope", ".default"),
        ("refresh_token", {}, "unsupported_grant_type", "refresh_token"),
        ("refresh_token", {"refresh_token": {"env": "WRONG"}}, "invalid_grant", "expired"),
    ],
)
def test_rejected_credentials_give_a_hint_without_secrets(
    grant: str, changes: dict[str, object], error: str, hint: str, provider: Provider
) -> None:
    """The error names the cause and the setting to check, without the secrets that the endpoint repeats."""
    provider.endpoint.grant = grant
    outcome = provider.sender(provider.client(**changes)).send(TEST_ACTION, ())
    assert isinstance(outcome, Rejected), outcome
    assert (error in outcome.why, hint in outcome.hint) == (True, True)
    assert not provider.leaked(str(outcome))


@pytest.mark.parametrize(
    ("fault", "expected"),
    [
        ("cut-after", RetryLater),
        ("half", RetryLater),
        (HttpResponse(status=500), RetryLater),
        (HttpResponse(status=429, headers={"Retry-After": "30"}), RetryLater),
        (HttpResponse.from_json({"error": "temporarily_unavailable"}, status=400), RetryLater),
        (HttpResponse(body=b"<html><title>Sign in</title></html>"), RetryLater),
        (HttpResponse.from_json({"id_token": "unknown-secret"}), RetryLater),
        (HttpResponse.from_json({"access_token": ""}), RetryLater),
        (HttpResponse.from_json({"access_token": "unknown-secret\r\nQUIT"}), RetryLater),
        (HttpResponse.from_json({"access_token": "unknown-secret", "token_type": "DPoP"}), Rejected),
        (HttpResponse.from_json({"error": "invalid_client"}), Rejected),
        (HttpResponse(status=400, body=b"Bad Request"), Rejected),
        (HttpResponse(status=302, headers={"Location": "/elsewhere"}), Rejected),
        (HttpResponse(status=404), Rejected),
    ],
    ids=str,
)
def test_failed_token_request_is_never_ambiguous(fault: Fault, expected: type[SendOutcome], provider: Provider) -> None:
    """No mail was sent, so the outcome is never unknown. The next attempt requests a token again."""
    provider.faulty.faults.append(fault)
    sender = provider.sender(provider.client())
    outcome = sender.send(TEST_ACTION, ())
    assert isinstance(outcome, expected), outcome
    assert provider.url in outcome.why
    assert not [text for text in ("unknown-secret", "may have") if text in outcome.why]
    assert not provider.leaked(str(outcome))
    assert isinstance(sender.send(TEST_ACTION, ()), Delivered)


def test_server_without_xoauth2_is_rejected(provider: Provider, tls: tuple[Path, ssl.SSLContext]) -> None:
    """If the server does not offer XOAUTH2, the error names the missing mechanism."""
    with mail_server(Mailbox(), tls[0], tls=tls[1]) as port:
        outcome = provider.sender(ACCESS_TOKEN_SETTINGS, port=port).send(TEST_ACTION, ())
    assert isinstance(outcome, Rejected), outcome
    assert "XOAUTH2" in outcome.why


def test_a_token_is_never_sent_without_tls(tmp_path: Path, golden) -> None:
    """A channel with a token but no TLS fails to open, even if lint was bypassed."""
    with pytest.raises(CannotRun) as raised:
        open_test_sender(mail_settings(25, security="none", access_token=SecretRef(env="READY")), VARIABLES, tmp_path)
    assert str(raised.value) == golden


@pytest.mark.parametrize(
    ("keys", "rule"),
    [
        ({"oauth2": {}}, "MC403"),
        ({"oauth2": {"client_id": CLIENT_ID, "refresh_token": {"env": "REFRESH"}}}, "MC403"),
        ({"oauth2": {**ACCESS_TOKEN_SETTINGS, "scope": SCOPE}}, "MC403"),
        ({"oauth2": ACCESS_TOKEN_SETTINGS, "user": "chaos", "password": {"env": "PASSWORD"}}, "MC403"),
        ({"oauth2": ACCESS_TOKEN_SETTINGS, "security": "none"}, "MC401"),
        ({"oauth2": {**CLIENT_SETTINGS, "token_url": "http://login.example/token"}}, "MC401"),
        ({"oauth2": {**CLIENT_SETTINGS, "client_secret": CLIENT_SECRET}}, "MC405"),
        ({"oauth2": {"access_token": ACCESS_TOKEN}}, "MC405"),
        ({"oauth2": ACCESS_TOKEN}, "MC405"),
    ],
)
def test_lint_rejects_incomplete_and_unsafe_settings(keys: dict[str, object], rule: str) -> None:
    """Each mistake is one error, which does not repeat a secret from the file."""
    loaded = load_routing(mail_routes_file(**keys), path="routes.yaml")
    assert (loaded.value, [problem.rule for problem in loaded.problems]) == (None, [rule])
    assert not [secret for secret in VARIABLES.values() if secret in str(loaded.problems)]


@pytest.mark.parametrize(
    ("oauth2", "names"),
    [(ACCESS_TOKEN_SETTINGS, ("READY",)), ({**CLIENT_SETTINGS, "refresh_token": {"env": "REFRESH"}}, ("SECRET", "REFRESH"))],
)
def test_generated_pipelines_pass_the_secrets_on(oauth2: object, names: tuple[str, ...]) -> None:
    """The variables under `oauth2` are among those that the routes file needs."""
    routing = load_routing(mail_routes_file(oauth2=oauth2), path="routes.yaml").value
    assert routing is not None
    assert routing.variables() == names


@pytest.mark.parametrize(("variable", "code"), [("SECRET", 0), ("WRONG", 2)])
def test_notify_test_reports_whether_the_login_works(
    variable: str, code: int, provider: Provider, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The exit code of ``notify test`` shows whether the login works, and its output contains no secret."""
    monkeypatch.setenv(variable, VARIABLES[variable])
    file = tmp_path / "routes.yaml"
    file.write_bytes(provider.routes(provider.client(client_secret={"env": variable})))
    ended = command("notify", "test", "mail", "--routes", file)
    assert (ended.code, len(provider.box.mails)) == (code, int(code == 0)), ended
    assert not provider.leaked(str(ended))
