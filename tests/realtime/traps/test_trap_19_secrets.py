"""Trap 19: secrets in output, the journal, reports, URLs or exceptions are redacted, and a leak makes the run invalid.

Real members receive the secret and expose it in many ways. Every byte that was written is then searched for it.
"""

import base64
import json
import os
import signal
import subprocess
import sys
import zlib
from collections.abc import Callable
from pathlib import Path
from urllib.parse import quote_plus

import pytest

from meshkit_chaos.cli import app
from meshkit_chaos.environments.commands.processes import find_marked
from meshkit_chaos.verdict.evaluation import judge
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.reader import read_record
from meshkit_chaos.verdict.journal.record import Record
from tests.support.environments.attached_mesh import Mesh, wait_for

TOKEN = 'k3y/of+the "mesh"&<more>'
MEMBER = """
import base64, json, os, sys
from http.server import BaseHTTPRequestHandler, HTTPServer
from urllib.parse import quote
token = os.environ["MESH_TOKEN"]
print("starting with token", token, base64.b64encode(b"admin:" + token.encode()).decode(), quote(token, safe=""), repr(token))
print("argv", sys.argv[1:], flush=True)
if "--die" in sys.argv: sys.exit("cannot log in as admin with " + token)
class Answer(BaseHTTPRequestHandler):
    def do_GET(self):
        if self.path == "/metrics":
            body = b"mesh_alive%s 1\\n" % (os.environ.get("LABELS", "").encode())
        elif self.headers.get("Authorization") == "Bearer " + token: body = b'{"ok": "yes"}'
        else: body = json.dumps({"ok": "'no', expected " + token}).encode()
        self.send_response(200); self.send_header("Content-Length", str(len(body))); self.end_headers(); self.wfile.write(body)
    def log_message(self, *words): pass
HTTPServer(("127.0.0.1", int(sys.argv[1])), Answer).serve_forever()
"""
ENVIRONMENT = """version: 1
name: secretive
kind: process
secrets: {TOKEN: {env: SOME_TOKEN}}
members: [a, b, c]
ports: [http]
command: [%(python)s, -I, -S, %(member)s, "${member.port.http}"]
env: {MESH_TOKEN: "${secret.TOKEN}"}
ready:
  http:
    url: http://${member.host}:${member.port.http}/health
    headers: {Authorization: "Bearer ${secret.TOKEN}"}
    path: ok
    equals: "yes"
  within: 10s
metrics: {url: "http://${member.host}:${member.port.http}/metrics"}
"""
SCENARIOS = """version: 1
environment: mesh.yaml
indicators:
  all-alive: {promql: count(mesh_alive), good: "== 3"}
  welcome:
    probe:
      http:
        url: http://${member.host}:${member.port.http}/?t=${secret.TOKEN}
        headers: {Authorization: "Bearer ${secret.TOKEN}"}
      need: any
defaults:
  steady_state: {for: 600ms, indicators: [all-alive, welcome]}
scenarios:
  - id: member-killed
    title: A member comes back
    prerequisites:
      - check: {http: {url: "http://${member.host}:${member.port.http}/", headers: {Authorization: "Bearer ${secret.TOKEN}"}}}
    steps: [{fault: kill, id: hit, target: {names: [b]}, hold: 600ms}]
    objectives: [{recover: all-alive, within: 2s, settle: 400ms}]
"""
TOKEN_ENCODINGS = (
    TOKEN.encode(),
    json.dumps(TOKEN)[1:-1].encode(),
    quote_plus(TOKEN).encode(),
    base64.b64encode(b"admin:" + TOKEN.encode())[8:-4],
    b"k3y/of+the",
    b"k3y%2Fof",
)


class SecretSandbox:
    """The input files, results and console output of one test."""

    def __init__(self, folder: Path, capsys: pytest.CaptureFixture[str]) -> None:
        self.folder, self.out, self._capsys = folder, folder / "out", capsys
        (folder / "member.py").write_text(MEMBER)
        self.environment(lambda text: text)
        self.scenarios(lambda text: text)

    def environment(self, change: Callable[[str], str]) -> None:
        text = ENVIRONMENT % {"python": sys.executable, "member": self.folder / "member.py"}
        (self.folder / "mesh.yaml").write_text(change(text))

    def scenarios(self, change: Callable[[str], str]) -> None:
        (self.folder / "chaos-scenarios.yaml").write_text(change(SCENARIOS))

    def run(self, *more: str) -> int:
        self.code = app.run(["run", "--file", str(self.folder / "chaos-scenarios.yaml"), "--out", str(self.out), *more])
        captured = self._capsys.readouterr()
        self.said = captured.out + captured.err
        return self.code

    @property
    def record(self) -> Record:
        (journal,) = self.out.glob("runs/*/001/journal.jsonl")
        return read_record(journal.parent)

    @property
    def journal(self) -> str:
        (journal,) = self.out.glob("runs/*/001/journal.jsonl")
        return journal.read_text()

    def leaks(self) -> list[str]:
        """Return every place that contains the secret in any encoding."""
        found = [f"{form!r} was said" for form in TOKEN_ENCODINGS if form in self.said.encode()]
        for path in (path for path in (*self.out.rglob("*"), *(self.folder / "state").rglob("*")) if path.is_file()):
            data = path.read_bytes()
            if path.parent.name == "samples":
                data = zlib.decompress(data)
            found += [f"{form!r} in {path.relative_to(self.folder)}" for form in TOKEN_ENCODINGS if form in data]
        return found


@pytest.fixture
def corner(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> SecretSandbox:
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    monkeypatch.setenv("SOME_TOKEN", TOKEN)
    return SecretSandbox(tmp_path, capsys)


def test_trap_19_a_secret_that_members_are_given_and_print_reaches_no_file(corner: SecretSandbox) -> None:
    """A run with a secret in environment variables, headers, URLs and member output passes, and no file that it wrote contains
    it.
    """
    assert corner.run("--subject", f"build={TOKEN}", "--format", "json") == 0, corner.said
    assert corner.leaks() == []
    log = (corner.out / "runs" / "member-killed" / "001" / "logs" / "a" / "a.log").read_text()
    assert log.startswith("starting with token [secret TOKEN] ")
    assert log.count("[secret TOKEN]") == 4
    assert json.loads((corner.out / "verdict.json").read_bytes())["subject"] == {"build": "[secret TOKEN]"}
    assert "${secret.TOKEN}" in str(corner.record.started)
    assert corner.record.first(ev.SecretLeaked) is None


def test_url_and_response_of_a_failing_check_are_redacted(corner: SecretSandbox) -> None:
    """A failing check is reported with what was seen, except for the secret in its URL and response."""
    corner.environment(
        lambda text: (
            text.replace("within: 10s", "within: 1s")
            .replace("/health", "/health?token=${secret.TOKEN}")
            .replace('headers: {Authorization: "Bearer ${secret.TOKEN}"}', "headers: {Authorization: none}")
        )
    )
    assert corner.run() == 2
    assert corner.leaks() == []
    failed = corner.record.first(ev.DeployFailed)
    assert failed is not None
    assert "ok is" in failed[1].reason


def test_last_output_of_a_dying_member_is_redacted(corner: SecretSandbox) -> None:
    """An exception that quotes a member's output quotes it without the secret."""
    corner.environment(lambda text: text.replace('"${member.port.http}"]', '"${member.port.http}", --die]'))
    assert corner.run() == 2
    assert corner.leaks() == []
    failed = corner.record.first(ev.DeployFailed)
    assert failed is not None
    assert "cannot log in as admin with [secret TOKEN]" in failed[1].reason


def test_secret_in_an_action_command_line_is_redacted(corner: SecretSandbox, tmp_path: Path) -> None:
    """An action that fails and echoes its arguments is quoted without the secret, and the state file holds only a reference."""
    mesh = Mesh(tmp_path / "mesh", "staging-mesh")
    try:
        mesh.write_environment(
            lambda text: (
                text.replace(
                    'pause, "${member.name}", "${member.port.http}"]', 'pause, "${member.name}", x, "${secret.TOKEN}"]'
                )
                + 'secrets: {TOKEN: {env: SOME_TOKEN}}\nenv: {MESH_TOKEN: "${secret.TOKEN}"}\n'
            )
        )
        mesh.make("breaks-pause")
        corner.code = app.run(["run", "--file", mesh.file, "--out", str(corner.out), "--allow-commands"])
        captured = corner._capsys.readouterr()
        corner.said = captured.out + captured.err
    finally:
        mesh.end()
    assert corner.code == 2, corner.said
    assert corner.leaks() == []
    failed = corner.record.first(ev.FaultFailed)
    assert failed is not None
    assert "last output: no such thing: [secret TOKEN]" in failed[1].reason
    assert "${secret.TOKEN}" in (tmp_path / "state" / "environments" / "staging-mesh" / "environment.json").read_text()


def test_secret_in_a_label_is_masked(corner: SecretSandbox, monkeypatch: pytest.MonkeyPatch) -> None:
    """The run passes, and its samples do not hold the value."""
    corner.environment(lambda text: text.replace("env: {MESH", "env: {LABELS: '{of=\"${secret.TOKEN}\"}', MESH"))
    monkeypatch.setenv("SOME_TOKEN", "k3y/of+the")
    assert (corner.run(), corner.leaks()) == (0, []), corner.said


def test_trap_19_secret_in_the_record_makes_the_run_invalid(
    corner: SecretSandbox, monkeypatch: pytest.MonkeyPatch, golden
) -> None:
    """A secret in a label's name is reported by file and name, never by value, and the run is invalid."""
    labels = "LABELS: '{${secret.TOKEN}=\"1\"}'"
    corner.environment(lambda text: text.replace("env: {MESH", f"env: {{{labels}, MESH"))
    token = "plain_but_secret"
    monkeypatch.setenv("SOME_TOKEN", token)
    assert corner.run() == 2, corner.said
    leaked = [event for _, event in corner.record.of(ev.SecretLeaked)]
    assert leaked
    assert {event.secret for event in leaked} == {"TOKEN"}
    assert all(event.file.startswith("samples/") for event in leaked)
    verdict = judge(corner.record)
    assert verdict.verdict == "invalid"
    (finding,) = [found for found in verdict.findings if found.id == "secrets-kept"]
    assert "a secret leaked into the run's output: TOKEN in samples/" in finding.sentence
    assert finding.hint == golden
    assert token not in corner.journal
    assert token not in corner.said
    assert all(
        token not in (corner.out / name).read_text() for name in ("junit.xml", "summary.md", "verdict.json", "report.html")
    )


def test_watchdog_redacts_secrets_too(corner: SecretSandbox) -> None:
    """If the runner is killed, the watchdog collects the logs and redacts them as well."""
    corner.scenarios(lambda text: text.replace("hold: 600ms", "hold: 60s"))
    file = str(corner.folder / "chaos-scenarios.yaml")
    words = [sys.executable, "-m", "meshkit_chaos", "run", "--file", file, "--out", str(corner.out)]
    process = subprocess.Popen(words, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, start_new_session=True)
    wait_for(lambda: list(corner.out.glob("runs/*/001/journal.jsonl")), what="there is a journal")
    wait_for(lambda: corner.record.first(ev.FaultInjected), what="the fault was injected")
    os.kill(process.pid, signal.SIGKILL)
    process.wait()
    wait_for(lambda: corner.record.last(ev.TeardownDone), what="it was torn down")
    assert corner.record.started is not None
    assert find_marked(corner.record.started.run) == ()
    assert {event.member for _, event in corner.record.of(ev.LogCollected)} == {"a", "b", "c"}
    corner.said = ""
    assert corner.leaks() == []


def test_missing_secret_is_reported_before_anything_starts(
    corner: SecretSandbox, monkeypatch: pytest.MonkeyPatch, golden
) -> None:
    """If the variable is not set, the command exits with code 2 without starting anything."""
    monkeypatch.delenv("SOME_TOKEN")
    assert corner.run() == 2
    assert corner.said == golden
    assert not corner.out.exists()
