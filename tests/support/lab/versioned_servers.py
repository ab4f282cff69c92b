"""Two web servers whose build is a script with a version, and a log of their starts that does not depend on the tool."""

import hashlib
import json
import subprocess
import sys
from pathlib import Path

_SERVER = """
import pathlib, signal, socket, sys, time
name, port, starts = sys.argv[1:]
data = pathlib.Path("data")
with open(starts, "a") as log:
    print(name, VERSION, data.read_text() if data.exists() else "-", pathlib.Path("mode").read_text(), file=log)
if VERSION == "half-migrated":
    pathlib.Path("values").unlink()
    sys.exit("fatal: the migration failed")
if data.exists() and data.read_text() == "one-way" != VERSION or VERSION == "broken":
    sys.exit("fatal: this version cannot read the data")
writer = data.read_text() if data.exists() else ""
data.write_text(VERSION)
values = pathlib.Path("new-values" if VERSION in ("dies-later", "copies-data") else "values")
if VERSION == "copies-data":
    values.write_text(pathlib.Path("values").read_text())
values.write_text("") if writer == "moves-data" or VERSION == "drops-data" else values.touch()
signal.alarm(3 if VERSION == "dies-later" else int(writer[10:]) if writer.startswith("old-lasts-") else 0)
server = socket.create_server(("127.0.0.1", int(port)))
started = time.monotonic()
while True:
    with server.accept()[0] as client:
        path = b"".join(client.recv(4096).split()[1:2]).decode().partition("?")[0]
        if VERSION == "dies-on-read" and (name, path) == ("a", "/all"):
            sys.exit("fatal: cannot list the values")
        if (VERSION, path) == ("refuses-reads", "/all"):
            continue
        if (VERSION, path) == ("hides-values", "/all"):
            client.sendall(f"HTTP/1.0 200 OK\\r\\n\\r\\n{values.read_text().split()[7:]}".encode())
            continue
        if path[1:].isdecimal():
            if VERSION == "read-only" or name == "b" and "a strands-peer" in pathlib.Path(starts).read_text():
                continue
            values.write_text(f"{values.read_text()} {path[1:]}")
        status = 503 if writer == "spoils-data" and path == "/" else 200
        age = time.monotonic() - started
        has_harmful_peer = name == "b" and pathlib.Path(starts).read_text().splitlines()[-1].startswith("a harms-peer")
        if VERSION == "turns-unready" and age > 2 or VERSION == "briefly-unready" and 2 < age < 4.5 or has_harmful_peer:
            status = 503 if path == "/ready" else status
        versions = dict(line.split()[:2] for line in pathlib.Path(starts).read_text().splitlines())
        is_mixed = len(set(versions.values())) > 1
        if VERSION == "cannot-mix" and is_mixed or VERSION == "slow-after-a" and name != "a" and age < 2:
            status = 503 if path == "/" else status
        client.sendall(f"HTTP/1.0 {status} OK\\r\\n\\r\\n[{','.join(values.read_text().split())}]".encode())
"""
URL = "http://${member.host}:${member.port.web}/"
ALL = {"fault": "upgrade", "target": {"share": "100%"}, "with": {"pause": "0s"}}
ONE = {"fault": "upgrade", "target": {"names": ["a"]}}
OTHER = {"binaries": {"server": "other.py"}}
BACK = ALL | {"with": {"to": "old", "pause": "0s"}}


def write_server(file: Path, version: str) -> None:
    file.write_text(f"VERSION = {version!r}{_SERVER}")


def write_project(folder: Path, upgrade: dict, *steps: dict, own: str = "2", other: str = "1", **keys) -> None:
    """Write the environment's build ``server.py``, a second one ``other.py``, and the scenario ``trial``."""
    write_server(folder / "server.py", own)
    write_server(folder / "other.py", other)
    environment = {
        "version": 1,
        "name": "web",
        "kind": "process",
        "members": ["a", "b"],
        "ports": ["web"],
        "vars": {"mode": "own"},
        "files": {"mode": "${var.mode}"},
        "binaries": {"server": {"path": "server.py", "native": "any"}},
        "command": [
            sys.executable,
            "-S",
            "${binary.server}",
            "${member.name}",
            "${member.port.web}",
            "${environment.dir}/starts",
        ],
        "ready": {"http": {"url": URL + "ready"}},
        "upgrade": upgrade,
    }
    trial = {"id": "trial", "title": "Trial", "owner": "team", "steps": steps, "spread": "0s", "rollback": {"within": "3s"}}
    trial["steady_state"] = {"for": "1s", "within": "20s", "indicators": ["up"]}
    trial["objectives"] = [{"recover": "up", "within": "3s", "disturbance": "optional"}]
    up = {"probe": {"http": {"url": URL}, "every": "500ms", "timeout": "2s", "need": "all"}}
    scenarios = {"version": 1, "environment": "web.yaml", "indicators": {"up": up}, "scenarios": [trial]}
    (folder / "web.yaml").write_text(json.dumps(environment | keys, indent=1))
    (folder / "chaos-scenarios.yaml").write_text(json.dumps(scenarios, indent=1))


def starts(folder: Path, member: str) -> list[str]:
    """Return each start of a member as its version, the version that wrote its data, and its file ``mode``."""
    return [line[2:] for line in (folder / "starts").read_text().splitlines() if line.startswith(member)]


def add_set_workload(folder: Path, **objective) -> None:
    scenarios = json.loads((folder / "chaos-scenarios.yaml").read_text())
    operations = {
        "add": {"http": {"url": URL + "${value}?${key}"}},
        "read": {"http": {"url": URL + "all?${key}"}, "value": {"pattern": r"(\d+)"}},
    }
    scenarios["workloads"] = {"values": {"model": "set", "members": "random", "operations": operations}}
    scenarios["scenarios"][0]["objectives"].append({"consistent": "values"} | objective)
    (folder / "chaos-scenarios.yaml").write_text(json.dumps(scenarios))


def digest(file: Path) -> str:
    return hashlib.sha256(file.read_bytes()).hexdigest()


def git(folder: Path, *words: str) -> str:
    return subprocess.check_output(
        ["git", "-c", "user.name=t", "-c", "user.email=t@example.com", *words], cwd=folder, text=True
    )


def commit(folder: Path, *tags: str) -> None:
    git(folder, "init", "--quiet", "--initial-branch=main")
    git(folder, "add", *(one.name for one in folder.iterdir() if one.suffix in {".py", ".yaml", ".md"}))
    git(folder, "commit", "--quiet", "--allow-empty", "--message=Change")
    for tag in tags:
        git(folder, "tag", tag)
