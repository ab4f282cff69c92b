"""Tests of workloads on real Redis, etcd and NATS. ``MESHKIT_CHAOS_CONSISTENCY_RUNS`` repeats each case."""

import json
import os
import shutil
import socket
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import cycle

import pytest
import yaml

from tests.support.paths import ROOT
from tests.support.thoroughness import thorough

pytestmark = [
    pytest.mark.timeout(3600),
    pytest.mark.skipif(shutil.which("redis-sentinel") is None, reason="apt-get install redis-server redis-sentinel"),
]

RUNS = range(int(os.environ.get("MESHKIT_CHAOS_CONSISTENCY_RUNS", "1")))
CLIENT = ROOT / "examples/workload-client/client.py"
SECRET = "hunter2-very-secret"
LONE_SURROGATE = "print(json.dumps({'type': 'info', 'error': chr(0xD800)}), flush=True); continue"


def write_pack(sandbox, name):
    assert sandbox.command("init", str(sandbox.folder / "pack"), "--mesh", name)[0] == 0
    return sandbox.folder / "pack"


def run(sandbox, file, *words):
    """Run one scenario, and return its findings by id."""
    out = sandbox.folder / "out"
    shutil.rmtree(out, ignore_errors=True)
    code, _, stderr = sandbox.command("run", "--file", str(file), "--out", str(out), *words, within=300)
    assert code < 3, stderr
    return {one["id"]: one for one in json.loads((out / "verdict.json").read_text())["runs"][0]["findings"]}


def exported(sandbox):
    return [json.loads(line) for line in sandbox.command("export-history", str(sandbox.folder / "out"))[1].splitlines()]


@pytest.mark.sample("primary-cut-off--network-0")
@pytest.mark.parametrize("_run", RUNS)
@pytest.mark.parametrize(("scenario", "suffix"), [("primary-killed", ""), ("primary-cut-off", "-network")])
def test_redis_loss_equals_an_independent_count(sandbox, scenario, suffix, _run):  # only repeats the test
    """The reported loss is exactly the exported acknowledgements that ``redis-cli`` does not find after the run."""
    pack = write_pack(sandbox, "redis-sentinel")
    file = str(pack / f"redis-sentinel{suffix}.yaml")
    up = json.loads(sandbox.command("env", "up", file, "--name", "redis", "--var", "min_replicas=1", "--format", "json")[1])
    history = run(sandbox, pack / f"chaos-scenarios{suffix}.yaml", scenario, "--env", "redis")["consistent-numbers"]["history"]
    acknowledged = [event for event in exported(sandbox) if (event["type"], event["f"]) == ("ok", "add")]

    def ask(member, *words):
        host, port = up["addresses"][member]["main"].split(":")
        inside = ["nsenter", "--net", "--target", str(up["members"][member])] if suffix else []
        return subprocess.run(
            [*inside, "redis-cli", "-h", host, "-p", port, *words], capture_output=True, text=True, check=True
        ).stdout

    (primary,) = (name for name in ("redis-1", "redis-2", "redis-3") if ask(name, "ROLE").startswith("master"))
    held = set(map(int, ask(primary, "SMEMBERS", acknowledged[0]["key"]).split()))
    lost = sum(event["value"] not in held for event in acknowledged)
    assert (history["anomalies"].get("lost", 0), history["acknowledged"]) == (lost, len(acknowledged))
    assert lost > 100 or not suffix
    assert sandbox.command("env", "down", "redis")[0] == 0


@pytest.mark.sample(2)
@pytest.mark.parametrize("_run", RUNS)
@pytest.mark.parametrize(("serializable", "verdict"), [("true", "fail"), ("false", "pass")])
def test_only_serializable_reads_of_etcd_are_stale(sandbox, serializable, verdict, _run):  # only repeats the test
    """A frozen follower answers a serializable read from its old data, and the report draws the proof."""
    file = write_pack(sandbox, "etcd") / "chaos-scenarios-data.yaml"
    if not thorough():
        file.write_text(file.read_text().replace("repeat: 30", "repeat: 5"))

    for _ in range(12):  # a stale read is a matter of luck
        finding = run(sandbox, file, "follower-frozen", "--var", f"serializable={serializable}")["consistent-register"]
        if finding["verdict"] in (verdict, "fail") or thorough():
            break
    assert finding["verdict"] == verdict
    report = (sandbox.folder / "out/report.html").read_text()
    assert all(operation["description"] in report for operation in finding["history"]["witness"])
    assert (finding["sentence"] in (sandbox.folder / "out/junit.xml").read_text()) or verdict == "pass"


@pytest.fixture
def attached_redis(sandbox):
    """A directory with one running Redis server, described as an attached system. A secret is among its variables."""
    folder = sandbox.folder
    server = {"version": 1, "name": "server", "kind": "process", "members": ["redis"], "ports": ["main"]}
    ping = {"tcp": {"address": "${member.host}:${member.port.main}", "send": "PING\r\n", "expect": "PONG"}}
    server |= {
        "command": ["redis-server", "--port", "${member.port.main}", "--bind", "${member.host}", "--save", ""],
        "ready": ping,
    }
    (folder / "server.yaml").write_text(yaml.safe_dump(server))
    up = json.loads(sandbox.command("env", "up", str(folder / "server.yaml"), "--format", "json")[1])
    host, port = up["addresses"]["redis"]["main"].split(":")
    attached = {"version": 1, "name": "ours", "kind": "attached", "observe": {"up": ping}, "secrets": {"word": {"env": "WORD"}}}
    attached["levers"] = {"kill": {"do": ["false"], "undo_with": "start"}, "start": {"do": ["false"]}}
    (folder / "ours.yaml").write_text(
        yaml.safe_dump(attached | {"members": [{"name": "redis", "host": host, "ports": {"main": int(port)}}]})
    )
    sandbox.extra["WORD"] = SECRET
    assert sandbox.command("env", "up", str(folder / "ours.yaml"), "--allow-commands")[0] == 0
    yield folder
    assert sandbox.command("env", "down", "server")[0] == 0
    assert not sandbox.left()


def write_quiet_scenario(folder, workload):
    scenario = {"id": "quiet", "title": "Quiet", "steps": [{"wait": "3s"}], "objectives": [{"consistent": "data"}]}
    file = {"version": 1, "environment": "ours.yaml", "workloads": {"data": workload}, "scenarios": [scenario]}
    (folder / "quiet.yaml").write_text(yaml.safe_dump(file))
    return folder / "quiet.yaml"


def test_an_attached_system_is_written_only_with_the_flag_and_keeps_its_secrets(sandbox, attached_redis):
    """A queue on a Redis list works, and a secret in an error or in a returned value does not reach the history."""

    def request(send, expect, **more):
        tcp = {"address": "${member.host}:${member.port.main}", "send": f"{send}\r\nPING\r\n", "until": "+PONG\r\n"}
        return {"tcp": tcp | {"expect": expect}} | more

    operations = {
        "enqueue": request("RPUSH ${key} ${value}", ":"),
        "dequeue": request("LPOP ${key}", "$", value={"pattern": r"\n([0-9]+)\r"}),
    }
    file = write_quiet_scenario(attached_redis, {"model": "queue", "keys": 2, "operations": operations})
    code, _, stderr = sandbox.command("run", "--file", str(file), "--out", str(attached_redis / "refused"))
    assert (code, "--allow-writes" in stderr) == (2, True)
    assert run(sandbox, file, "--allow-writes")["consistent-data"]["verdict"] == "pass"
    operations["enqueue"] = request("${secret.word} ${key} ${value}", "OK")
    operations["dequeue"] = request("ECHO ${secret.word}\r\nLPOP ${key}", "$", value={"pattern": r"\n(h\S+)"})
    write_quiet_scenario(attached_redis, {"model": "queue", "operations": operations})
    file.write_text(file.read_text() + "defaults: {rollback: {within: 1s}}\n")
    assert run(sandbox, file, "--allow-writes")["consistent-data"]["verdict"] == "fail"
    assert SECRET not in json.dumps(exported(sandbox))
    sandbox.extra["WORD"] = "483920"
    file.write_text(file.read_text().replace("(h", "(4"))
    assert run(sandbox, file, "--allow-writes")["consistent-data"]["verdict"] == "fail"
    assert {event["value"] for event in exported(sandbox) if event["type"] == "ok"} == {"[secret word]"}


@pytest.mark.sample(2)
@pytest.mark.parametrize("trouble", ["pass", "os._exit(1)", "time.sleep(60)", "print('debugging', flush=True)", LONE_SURROGATE])
def test_a_program_that_misbehaves_is_restarted(sandbox, attached_redis, trouble):
    """The operation during which it crashed, hung or printed something else is unknown, and no write counts as lost."""
    source = CLIENT.read_text().replace("import sys", "import os, sys, time")
    marker = "    operation = json.loads(line)\n"
    source = source.replace(marker, f"{marker}    if operation['f'] == 'add' and operation['value'] % 10 == 0: {trouble}\n")
    (attached_redis / "client.py").write_text(source)
    program = {"command": [sys.executable, "client.py"], "operations": ["add", "read"]}
    file = write_quiet_scenario(attached_redis, {"model": "set", "timeout": "500ms", "program": program})
    assert sandbox.command("run", "--file", str(file), "--out", str(attached_redis / "refused"), "--allow-writes")[0] == 2
    assert run(sandbox, file, "--allow-writes", "--allow-commands")["consistent-data"]["verdict"] == "pass"
    outcomes = {event["value"]: event["type"] for event in exported(sandbox) if event["f"] == "add"}
    assert (outcomes[10], outcomes[20]) == (("ok", "ok") if trouble == "pass" else ("info", "info"))


@pytest.mark.sample(2)
@pytest.mark.parametrize("answers", [("fail", "ok"), ("ok", "fail"), ("ok", "ok")])
def test_a_second_answer_of_a_program_makes_the_history_inconclusive(sandbox, attached_redis, answers):
    """Either line may be the wrong one, so a write that was never sent could count as acknowledged, and then as lost."""
    marker = "    operation = json.loads(line)\n"
    trouble = """\
    if operation['f'] == 'add' and operation['value'] % 5 == 0:
        print('{"type": "%s"}\\n{"type": "%s"}', flush=True)
        continue
    if operation['f'] == 'add' and operation['value'] % 5 == 1:
        print('{"type": "fail"}', flush=True)
        continue
"""
    (attached_redis / "client.py").write_text(
        CLIENT.read_text().replace(marker, marker + trouble.replace("%s", answers[0], 1).replace("%s", answers[1]))
    )
    program = {"command": [sys.executable, "client.py"], "operations": ["add", "read"]}
    file = write_quiet_scenario(attached_redis, {"model": "set", "clients": 1, "program": program})
    assert run(sandbox, file, "--allow-writes", "--allow-commands")["consistent-data"]["verdict"] == "inconclusive"
    assert any("more than one line" in event.get("error", "") for event in exported(sandbox))


@pytest.mark.sample(2)
@pytest.mark.parametrize(("pattern", "verdict"), [(":([0-9]+)", "pass"), ("token=([0-9]+)", "inconclusive")])
def test_a_token_that_cannot_be_extracted_is_no_pass(sandbox, attached_redis, pattern, verdict):
    """A pattern that never matches must not switch off the check of the fencing tokens."""
    tcp = {"address": "${member.host}:${member.port.main}", "until": "+PONG\r\n"}
    acquire = tcp | {"send": "SET ${key} 1 NX\r\nINCR ${key}-token\r\nPING\r\n", "expect": "+OK"}
    release = tcp | {"send": "DEL ${key}\r\nPING\r\n", "expect": ":"}
    operations = {"acquire": {"tcp": acquire, "value": {"pattern": pattern}}, "release": {"tcp": release}}
    file = write_quiet_scenario(attached_redis, {"model": "lock", "clients": 1, "operations": operations})
    assert run(sandbox, file, "--allow-writes")["consistent-data"]["verdict"] == verdict


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("key", "verdict"),
    [("value", "fail"), ("valeu", "inconclusive"), ("Token", "inconclusive"), ("fencingToken", "inconclusive")],
)
def test_a_misnamed_token_in_a_programs_reply_is_no_pass(sandbox, attached_redis, key, verdict):
    """The token never changes. Other keys in the reply are ignored."""
    reply = json.dumps({"type": "ok", key: 1, "time": 5, "node": "a"})
    (attached_redis / "client.py").write_text(f"import sys\nfor line in sys.stdin: print({reply!r}, flush=True)")
    program = {"command": [sys.executable, "client.py"], "operations": ["acquire", "release"]}
    file = write_quiet_scenario(attached_redis, {"model": "lock", "clients": 1, "program": program})
    file.write_text(file.read_text() + "defaults: {rollback: {within: 1s}}\n")
    finding = run(sandbox, file, "--allow-writes", "--allow-commands")["consistent-data"]
    assert (finding["verdict"], key in finding["hint"]) == (verdict, verdict != "fail")


class DroppingQueue(BaseHTTPRequestHandler):
    """A correct queue that closes the connection instead of answering every fifth message."""

    protocol_version = "HTTP/1.1"

    def answer(self):
        value = self.path.rpartition("/")[2]
        self.server.received += [int(value)] if value.isdecimal() else []
        self.close_connection = value.endswith(("0", "5"))
        if not self.close_connection:
            body = json.dumps({"all": self.server.received if value == "all" else []}).encode()
            self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))

    do_GET = do_POST = answer  # noqa: N815  # the names that the base class calls


@pytest.mark.sample(2)
@pytest.mark.parametrize("method", ["GET", "POST"])
def test_an_http_operation_is_never_sent_twice(sandbox, attached_redis, method):
    """A resent enqueue would look like a message that the system delivered twice."""
    with ThreadingHTTPServer(("127.0.0.1", 0), DroppingQueue) as server:
        server.received = []
        threading.Thread(target=server.serve_forever, daemon=True).start()
        url = f"http://127.0.0.1:{server.server_port}/${{key}}"
        operations = {
            "enqueue": {"http": {"url": url + "/${value}", "method": method}},
            "drain": {"http": {"url": url + "/all"}, "value": {"path": "all"}},
        }
        file = write_quiet_scenario(attached_redis, {"model": "queue", "operations": operations})
        finding = run(sandbox, file, "--allow-writes")["consistent-data"]
        server.shutdown()
    assert (finding["verdict"], len(server.received)) == ("pass", len(set(server.received)))
    assert {event["type"] for event in exported(sandbox) if event["value"] == 10} == {"invoke", "info"}


class ContestedLock(BaseHTTPRequestHandler):
    """A lock that grants every other request, and declines the rest with another status."""

    protocol_version = "HTTP/1.1"

    def do_GET(self):
        status = 200 if self.path.endswith("release") else next(self.server.statuses)
        self.wfile.write(b"HTTP/1.1 %d Status\r\nContent-Length: 0\r\n\r\n" % status)


@pytest.mark.sample(2)
@pytest.mark.parametrize(("status", "verdict"), [(409, "pass"), (423, "pass"), (503, "fail")])
def test_a_request_that_is_declined_over_http_is_a_success(sandbox, attached_redis, status, verdict):
    """A conflict is the answer of a working system, and a server error is not."""
    with ThreadingHTTPServer(("127.0.0.1", 0), ContestedLock) as server:
        server.statuses = cycle([200, status])
        threading.Thread(target=server.serve_forever, daemon=True).start()
        url = f"http://127.0.0.1:{server.server_port}/${{key}}/${{client}}"
        operations = {"acquire": {"http": {"url": url}, "fail": "^status"}, "release": {"http": {"url": url + "/release"}}}
        file = write_quiet_scenario(attached_redis, {"model": "lock", "clients": 1, "operations": operations})
        text = yaml.safe_load(file.read_text()) | {"indicators": {"served": {"workload": "data", "good": "== 1"}}}
        text["scenarios"][0]["objectives"] = [{"always": "served"}]
        file.write_text(yaml.safe_dump(text))
        findings = run(sandbox, file, "--allow-writes")
        server.shutdown()
    assert findings["always-served"]["verdict"] == verdict


@pytest.mark.sample(1)
@pytest.mark.parametrize("_run", RUNS)
def test_a_deposed_redis_primary_does_not_hide_its_loss(sandbox, _run):  # only repeats the test
    """Without ``rollback.verify``, the final read begins while the old primary still claims its role and has its own writes."""
    file = write_pack(sandbox, "redis-sentinel") / "chaos-scenarios-network.yaml"
    text = yaml.safe_load(file.read_text())
    (scenario,) = (one for one in text["scenarios"] if one["id"] == "primary-cut-off")
    scenario |= {"steps": [{"fault": "partition", "target": {"role": "primary"}, "hold": "6s"}], "invariants": []}
    scenario |= {"objectives": [{"consistent": "numbers"}], "rollback": {"within": "60s"}}
    text["defaults"].pop("rollback", None)
    file.write_text(yaml.safe_dump(text | {"scenarios": [scenario]}))
    assert run(sandbox, file)["consistent-numbers"]["history"]["anomalies"]["lost"] > 100


def test_the_example_client_takes_no_error_for_an_empty_set(sandbox, attached_redis):
    """The server reports its role, but answers ``SMEMBERS`` with an error."""
    (member,) = yaml.safe_load((attached_redis / "ours.yaml").read_text())["members"]
    port = str(member["ports"]["main"])
    subprocess.run(["redis-cli", "-h", member["host"], "-p", port, "SET", "text", "1"], capture_output=True, check=True)
    lines = "".join(json.dumps({"f": "read", "key": key, "member": member}) + "\n" for key in ("text", "absent"))
    replies = subprocess.run([sys.executable, CLIENT], input=lines, capture_output=True, text=True, check=True).stdout
    assert [json.loads(line)["type"] for line in replies.splitlines()] == ["info", "ok"]


def test_nats_acknowledges_each_message_on_a_subject_of_its_own(sandbox):
    """Every message that the pack records as ok has its own acknowledgement, so a late one cannot count for another."""
    pack = write_pack(sandbox, "nats")
    up = json.loads(sandbox.command("env", "up", str(pack / "nats.yaml"), "--name", "nats", "--format", "json")[1])
    file = pack / "chaos-scenarios.yaml"
    quiet = "{id: quiet, title: Quiet, prerequisites: *stream, steps: [{wait: 1s}], objectives: [{consistent: messages}]}"
    file.write_text(f"{file.read_text()}  - {quiet}\n")
    host, port = up["addresses"]["nats-1"]["client"].split(":")
    with socket.create_connection((host, int(port)), timeout=60) as connection, connection.makefile() as lines:
        connection.sendall(b'CONNECT {"verbose":false}\r\nSUB ack.* 1\r\n')
        assert run(sandbox, file, "quiet", "--env", "nats")["consistent-messages"]["verdict"] == "pass"
        connection.sendall(b"PING\r\n")
        subjects = {line.split()[1] for line in iter(lines.__next__, "PONG\n") if line.startswith("MSG")}
    assert {
        f"ack.{one['key']}_{one['value']}" for one in exported(sandbox) if (one["type"], one["f"]) == ("ok", "add")
    } <= subjects
    assert sandbox.command("env", "down", "nats")[0] == 0
