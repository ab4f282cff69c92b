"""A different undeclared secret is planted in each place, and every byte that the nightly jobs store or send is searched."""

import base64
import gzip
import io
import os
import re
import signal
import subprocess
import sys
import tarfile
import time
import zlib
from pathlib import Path

import pytest

from meshkit_chaos.cli.app import run
from meshkit_chaos.run.rollback.after_crash import read_events
from meshkit_chaos.verdict.journal import events as ev
from tests.support.notify.fake_slack import FakeSlack
from tests.support.notify.threaded_server import serve_in_thread

SERVER = """
import json, os, sys
from http.server import BaseHTTPRequestHandler, HTTPServer
crashed = os.path.exists("running")
open("running", "w").close()
print("settings:", *os.environ.values(), *sys.argv, open("app.conf").read().split()[1], flush=True)
unknown = "planted-" + "fetched"  # as if from a vault, so that only the name beside it marks it
print(json.dumps({"db": {"password": unknown}}), f"SECRET_KEY_PROD={unknown}", f"\\napi_token: {unknown}")
print("loaded", *(line.partition("=")[2] for line in open(os.environ["PROJECT"] + "/local.env")), flush=True)
page = "".join(f'sessions{{token="{unknown}{n}",db="postgres://shop:{unknown}@db",of="{sys.argv[3]}"}} 1\\n' for n in (1, 2))
class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        if self.path == "/metrics":
            self.send_response(200)
            self.end_headers()
            return self.wfile.write(page.encode())
        body = " ".join([self.path.rpartition("=")[2], *(value.split()[-1] for value in self.headers.values())])
        print("request:", body, flush=True)
        self.send_response(503 if crashed and "work" in self.path else 200)
        self.end_headers()
        self.wfile.write(body.encode())
HTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
"""
ENVIRONMENT = """version: 1
name: web
kind: process
binaries:
  app:
    path: app
    build: [sh, -c, "echo $FEED $1", --feed-token, planted-build]
    native: any
    pass_on: [FEED]
    include: [test.key]
members: [web]
ports: [http]
vars: {db_password: planted-default, login: none, caller: none}
command: [PYTHON, -I, -S, "${binary.app}/server.py", "${member.port.http}", --api-key, planted-argument]
env:
  API_TOKEN: planted-env
  LICENSE: planted-marked
  PROJECT: "${environment.dir}"
  CACHE: "redis://:planted-url@cache"
  DATABASE: "postgres://shop:${var.login}@db/shop ${var.db_password}"
files: {app.conf: "password planted-file"}
redact: {LICENSE: true}
metrics: {url: "http://${member.host}:${member.port.http}/metrics"}
ready: {http: {url: "http://${member.host}:${member.port.http}/", headers: {Authorization: Bearer planted-ready}}}
""".replace("PYTHON", sys.executable)
SCENARIOS = """version: 1
environment: web.yaml
indicators:
  serving:
    probe:
      http:
        url: "http://ann:planted-probe@${member.host}:${member.port.http}/work?token=planted-query"
        headers: {X-Api-Key: planted-header, X-Auth-Token: "${var.caller}"}
      timeout: 2s
  two-sessions: {promql: 'count(sessions{token=~".*fetched[12]"})', good: "== 2"}
scenarios:
  - id: killed
    title: The server works again after a restart
    steady_state: {for: 500ms, within: 20s, indicators: [serving, two-sessions]}
    spread: 0s
    steps: [{fault: kill, target: {count: 1}, hold: 200ms}]
    rollback: {within: 1s}
    objectives: [{recover: serving, within: 500ms, settle: 400ms}]
"""
VARIABLES = [f"--var={name}=planted-{name}" for name in ("db_password", "login", "caller")]


def unpack(data):
    """Yield data, and everything that is compressed or archived in it."""
    yield data
    if data[:2] == b"\x1f\x8b":
        yield from unpack(gzip.decompress(data))
    elif data[257:262] == b"ustar":
        with tarfile.open(fileobj=io.BytesIO(data)) as archive:
            for member in filter(tarfile.TarInfo.isfile, archive):
                yield from unpack(archive.extractfile(member).read())
    elif data[:1] == b"x":
        yield zlib.decompress(data)


def find_planted(files):
    """Return the name of each file with a planted secret, in plain text or as basic authentication."""
    pattern = re.compile(rb"planted-\w+|" + base64.b64encode(b"ann:planted-")[:16])
    return {(name, found) for name, data in files.items() for part in unpack(data) for found in pattern.findall(part)}


def read_tree(*folders):
    return {str(path): path.read_bytes() for folder in folders for path in Path(folder).rglob("*") if path.is_file()}


@pytest.fixture
def project(team, monkeypatch):
    monkeypatch.setenv("MESHKIT_CHAOS_MACHINE", "ignored")
    monkeypatch.setenv("FEED", "planted-passed")
    Path("app").mkdir()
    files = {"app/server.py": SERVER, "web.yaml": ENVIRONMENT, "chaos-scenarios.yaml": SCENARIOS}
    files |= {".gitignore": "/chaos-*/\n*.env\n*.key\n", "app/.env": "TOKEN=planted-dotenv", "app/test.key": "listed"}
    for name, text in files.items():
        Path(name).write_text(text)
    Path("local.env").write_text("PAYMENTS=planted-ignored\nHOOK=https://chat.example.org/planted-hook\n")
    Path(".env").write_text("TOKEN=planted-linked")
    Path("app/config.ini").symlink_to("../.env")
    return team


def test_the_nightly_jobs_store_and_send_no_secret(project, monkeypatch, capsys):
    """No result, artifact, history, page or message contains a planted value, and logs show its mask."""
    slack = FakeSlack()
    monkeypatch.setenv("SLACK_TOKEN", slack.token)
    with serve_in_thread(slack) as address:
        channel = f'{{id: chat, slack: {{channel: C0123456789, token: {{env: SLACK_TOKEN}}, api: "{address}/api"}}}}'
        Path("routes.yaml").write_text(f"version: 1\nchannels: [{channel}]\nroutes: [{{id: all, to: [chat]}}]\n")
        project.add_settings("name: Shop\nroutes: routes.yaml")
        labels = [f"--subject=commit={project.push()}", "--subject=branch=main"]
        assert run(["run", *VARIABLES, *labels, "--out=chaos-results/manual"]) == 1
        printed = "".join(capsys.readouterr())
        for job, code in ((["run", "--native", "--trigger=nightly"], 1), (["report"], 1), (["gate"], 1)):
            assert project.ci(*job) == code, project.log
            printed += project.log + str(project.result)
    history = ["--history", "chaos-copy"]
    assert run(["history", "pull", "git:origin#chaos-history", *history]) == 0
    assert run(["dashboard", "export", "chaos-site", *history]) == 0
    assert run(["notify", "preview", "chaos-results/manual", "--routes=routes.yaml"]) == 0
    project.git("clone", "--quiet", "--branch=chaos-history", str(project.origin), "chaos-branch")

    files = read_tree(*(path for path in Path().glob("chaos-*") if path.is_dir()), project.folder / "state")
    files = {name: data for name, data in files.items() if "/.git/" not in name}
    assert slack.messages
    files |= {"chat": str(slack.messages).encode(), "output": (printed + "".join(capsys.readouterr())).encode()}
    assert find_planted(files) == set()
    assert b"[secret API_TOKEN]" in files["chaos-results/manual/runs/killed/001/logs/web/web.log"]
    assert b'--var db_password="${db_password:?}"' in files["chaos-results/manual/summary.md"]
    with tarfile.open("chaos-binaries/web/bin/app.tar") as archive:
        assert archive.getnames() == ["app", "app/server.py", "app/test.key"]


@pytest.mark.usefixtures("project")
def test_recover_redacts_the_logs_of_a_killed_run():
    """The real values wait in a private directory outside the results, which the rollback deletes."""
    Path("chaos-scenarios.yaml").write_text(SCENARIOS.replace("fault: kill", "fault: pause").replace("200ms", "60s"))
    folder, command = Path("out/runs/killed/001"), [sys.executable, "-m", "meshkit_chaos", "run", *VARIABLES, "--out=out"]
    with subprocess.Popen(command, stderr=subprocess.DEVNULL) as runner:
        while not (folder / "journal.jsonl").exists() or (record := read_events(folder)).first(ev.FaultInjected) is None:
            assert runner.poll() is None
            time.sleep(0.05)
        pids = (runner.pid, record.started.pid, record.first(ev.WatchdogStarted)[1].pid)
        for number in (signal.SIGSTOP, signal.SIGKILL):
            for pid in reversed(pids):
                os.kill(pid, number)
    state = Path(record.started.environment_folder)
    assert (state.stat().st_mode & 0o077, find_planted(read_tree("out"))) == (0, set())
    assert find_planted(read_tree(state))
    assert run(["recover", "out", "--wait=20s"]) == 0
    assert (state.exists(), find_planted(read_tree("out"))) == (False, set())
    assert "[secret X-Api-Key]" in (folder / "logs/web/web.log").read_text()
