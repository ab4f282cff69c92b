"""Tests for reading secrets, substituting them, and detecting and redacting them in any encoding."""

import base64
import html
import io
import json
import re
from collections.abc import Callable
from pathlib import Path
from urllib.parse import quote, quote_plus

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from meshkit_chaos.base.errors import CannotRun, EnvironmentProblem
from meshkit_chaos.base.redaction.redactor import DeclaredSecrets, Redactor
from meshkit_chaos.environments.commands.subprocess import describe_last_output
from meshkit_chaos.environments.secrets.resolution import (
    MIN_SECRET_LENGTH,
    Secrets,
    read_secret,
    with_absolute_paths,
)
from meshkit_chaos.environments.secrets.scan import build_event_redactor, find_leaks
from meshkit_chaos.scenario.environment.model import EnvironmentDescription, MemberDescription, SecretSource
from meshkit_chaos.verdict.journal import events as ev
from tests.support.thoroughness import examples

VALUES = st.text(st.characters(codec="utf-8", exclude_characters="\0"), min_size=MIN_SECRET_LENGTH, max_size=40).filter(
    lambda value: len(set(value)) > 3
)
ENCODERS: list[Callable[[str], str]] = [
    str,
    lambda value: json.dumps({"Authorization": "Bearer " + value}),
    lambda value: json.dumps(value, ensure_ascii=False),
    lambda value: repr({"a": value}),
    lambda value: repr(f"it's \"{value}"),
    lambda value: quote(value, safe=""),
    lambda value: re.sub("%[0-9A-F]{2}", lambda found: found[0].lower(), quote_plus(value)),
    html.escape,
    lambda value: base64.b64encode(value.encode()).decode(),
    lambda value: base64.urlsafe_b64encode(b"u:" + value.encode()).decode(),
    lambda value: base64.b64encode(b"user:" + value.encode() + b"\n").decode(),
    lambda value: value.encode().hex(),
]


@settings(deadline=None, max_examples=examples(200))
@given(value=VALUES, writer=st.sampled_from(ENCODERS), before=st.text(max_size=20), after=st.text(max_size=20))
def test_secret_is_found_and_redacted_in_any_encoding(
    value: str, writer: Callable[[str], str], before: str, after: str
) -> None:
    """A secret is replaced by its name in raw, JSON, Python, URL, HTML, hex and base64 form, at any alignment."""
    redactor = Redactor({"TOKEN": value})
    text = before + writer(value) + after
    data = text.encode(errors="surrogatepass")
    assert redactor.declared.find_secrets(data) == ("TOKEN",)
    hidden = redactor.data(data)
    assert b"[secret TOKEN]" in hidden
    assert redactor.text(text).encode(errors="surrogatepass") == hidden


@given(st.text(max_size=60))
def test_text_without_secrets_is_unchanged(text: str) -> None:
    """Redaction does not change text that contains no secret."""
    assert Redactor({}).text(text) == text
    if "Zq9/secret" not in text:
        assert Redactor({"A": "Zq9/secret!"}).text(text) == text


def test_longer_secret_is_redacted_first() -> None:
    """A secret that contains another secret is redacted completely."""
    redactor = Redactor({"SHORT": "abcdef", "LONG": "abcdefghij"})
    assert redactor.text("x abcdefghij y abcdef z") == "x [secret LONG] y [secret SHORT] z"


def test_each_line_of_a_multiline_secret_is_redacted() -> None:
    """Each long line of a multi-line secret is also treated as a secret."""
    key = "-----BEGIN KEY-----\nMIIEpAIBAAKCAQEA1\n7aSDFghjkl09876\n-----END KEY-----"
    assert Redactor({"KEY": key}).text("got 7aSDFghjkl09876!") == "got [secret KEY]!"


def test_redactor_repr_omits_secret_values() -> None:
    """A redactor may be printed by accident, so its repr shows only the names of the secrets."""
    redactor = Redactor({"TOKEN": "hunter2hunter2"})
    assert "hunter2" not in repr(redactor)


def test_a_secret_is_read_from_a_variable_or_a_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A file's trailing newline is stripped, and a relative path is resolved against the YAML file's directory."""
    monkeypatch.setenv("SOME_TOKEN", "from-variable")
    (tmp_path / "token").write_text("from-file\n")
    assert read_secret("A", SecretSource(env="SOME_TOKEN"), folder=tmp_path) == "from-variable"
    assert read_secret("A", SecretSource(file="token"), folder=tmp_path) == "from-file"


@pytest.mark.parametrize(
    ("content", "said"),
    [
        (b"short", "has 5 characters; expected at least 6"),
        (b"", "has 0 characters"),
        (b"\xff\x00abcdef", "is not text"),
        (b"abc\0defgh", "NUL"),
        (b"x" * 70_000, "more than 65536 bytes"),
        (None, "cannot be read: No such file"),
    ],
)
def test_invalid_secret_is_rejected_without_revealing_it(tmp_path: Path, content: bytes | None, said: str) -> None:
    """The error says where the secret was read from and what is wrong, but never shows its content."""
    if content is not None:
        (tmp_path / "token").write_bytes(content)
    with pytest.raises(CannotRun, match=said) as error:
        read_secret("A", SecretSource(file="token"), folder=tmp_path)
    assert "abc" not in error.value.message
    assert "short" not in error.value.message


def test_missing_secret_fails_only_when_used(tmp_path: Path) -> None:
    """``recover`` can run actions that need no secret, whereas a run requires all secrets up front."""
    (tmp_path / "b").write_text("value-of-b")
    secrets = Secrets({"A": SecretSource(file="a"), "B": SecretSource(file="b")}, folder=tmp_path)
    assert secrets.reveal("x ${secret.B} ${secret.other} ${member.name}") == "x value-of-b ${secret.other} ${member.name}"
    with pytest.raises(EnvironmentProblem, match="secret A: "):
        secrets.reveal("${secret.A}")
    with pytest.raises(CannotRun, match="secret A: "):
        secrets.require_all()


def test_state_stores_absolute_paths(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Paths are made absolute because a later rollback may run in another working directory."""
    monkeypatch.chdir(tmp_path)
    described = EnvironmentDescription(
        path="docs/mesh.yaml",
        digest="",
        name="mesh",
        kind="process",
        class_name="mesh",
        members=(MemberDescription(name="a", command=("x",)),),
        secrets={"A": SecretSource(file="token"), "B": SecretSource(env="B")},
    )
    resolved = with_absolute_paths(described)
    assert resolved.secrets == {"A": SecretSource(file=str(tmp_path / "docs" / "token")), "B": SecretSource(env="B")}
    assert resolved.path == str(tmp_path / "docs" / "mesh.yaml")


def test_journal_events_are_redacted() -> None:
    """Secrets are redacted in every text field of an event, and the event's type is unchanged."""
    hide = build_event_redactor(Redactor({"TOKEN": "problem.noted"}))
    event = ev.ProblemNoted(where="engine", message="it said problem.noted")
    assert hide(event) == ev.ProblemNoted(where="engine", message="it said [secret TOKEN]")
    untouched = ev.ProblemNoted(where="engine", message="fine")
    assert hide(untouched) == ev.ProblemNoted(where="engine", message="fine")


def test_leaks_are_reported_by_file_and_secret_name(tmp_path: Path) -> None:
    """The scan finds a secret that spans two read chunks, and does not follow symlinks."""
    redactor = DeclaredSecrets({"TOKEN": "hunter2-hunter2"})
    (tmp_path / "logs").mkdir()
    (tmp_path / "logs" / "a.log").write_bytes(b"x" * (8 * 1024 * 1024 - 5) + b"hunter2-hunter2")
    (tmp_path / "clean.txt").write_text("hunter3")
    (tmp_path / "link").symlink_to(tmp_path / "logs" / "a.log")
    assert find_leaks(tmp_path, redactor) == [ev.SecretLeaked(secret="TOKEN", file="logs/a.log")]
    assert find_leaks(tmp_path, DeclaredSecrets({})) == []


@pytest.mark.parametrize("value", ["pässwörd-Kx7L", "пароль-123456", "café\tau-lait"])
def test_a_secret_that_is_printed_as_bytes_is_redacted(value):
    """A client program in Python easily prints the ``repr`` of a reply."""
    assert Redactor({"A": value}).text(f"got {value.encode()!r}") == "got b'[secret A]'"


@pytest.mark.parametrize(
    ("secret", "separator"), [("Zq9sEcReTvAlUe77", " "), ("Zq9s EcReT vAlUe77", "\n"), ("Zq9svAlUe77", "")]
)
def test_the_tail_of_a_commands_output_never_starts_inside_a_secret(secret, separator):
    """Only a whole secret can be redacted."""
    for padding in range(1970, 2005):
        output = io.BytesIO(f"{'start ' * 9}{secret}{separator}{'x' * padding}".encode())
        assert "Ue77" not in Redactor({"A": secret}).text(describe_last_output(output))


@pytest.mark.parametrize("indent", [None, 2])
@pytest.mark.parametrize(
    ("value", "leaks"),
    [
        (9912345600, False),
        (0.1234567, False),
        ([1, 123456], False),
        ("123456", True),
        ("pin: 123456,", True),
        ("u1123456", True),
    ],
)
def test_a_secret_of_digits_is_not_found_in_our_own_numbers(tmp_path, value, leaks, indent):
    """A timestamp that contains it by chance neither makes the run invalid nor breaks a JSON report. Other text is redacted."""
    redactor, data = DeclaredSecrets({"pin": "123456"}), json.dumps({"t": value}, indent=indent).encode()
    (tmp_path / "journal.jsonl").write_bytes(data)
    (tmp_path / "member.log").write_bytes(data)
    assert [leak.file for leak in find_leaks(tmp_path, redactor)] == ["journal.jsonl"] * leaks + ["member.log"]
    assert (json.loads(redactor.data(data, keep_numbers=True)) != {"t": value}) == leaks
    assert b"123456" not in redactor.data(data)
