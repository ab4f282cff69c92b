"""What a history branch downloads from a real git server, and what it pushes."""

import subprocess
from concurrent.futures import ThreadPoolExecutor
from random import Random

import pytest

from meshkit_chaos.base.errors import HistoryProblem
from meshkit_chaos.base.git import config_variables
from meshkit_chaos.history.files.decisions import decision_name
from meshkit_chaos.history.files.deliveries import DeliveryRecord, encode_delivery
from meshkit_chaos.history.opening import open_remote_store
from meshkit_chaos.history.projects.registry import RemoteArea
from meshkit_chaos.history.remote.transfer import TransferReport, pull
from meshkit_chaos.history.stores.folder import read_files
from tests.support.history.git_http_server import Traffic, serve_git
from tests.support.history.history_builder import START, open_test_history

LARGE = Random(1).randbytes(200_000)


def on_server(*arguments):
    return subprocess.run(["git", "-C", "mesh.git", *arguments], check=True, capture_output=True, text=True).stdout


def add_files(remote, files):
    with open_remote_store(remote) as store:
        return store.add(files)


@pytest.fixture
def traffic():
    return Traffic()


@pytest.fixture
def remote(tmp_path, monkeypatch, traffic):
    monkeypatch.chdir(tmp_path)
    subprocess.run(["git", "init", "--quiet", "--bare", "mesh.git"], check=True)
    on_server("config", "uploadpack.allowFilter", "true")
    for name, value in config_variables([("http.extraheader", "Authorization: bearer t0k3n")]).items():
        monkeypatch.setenv(name, value)
    with serve_git(tmp_path, token="t0k3n", traffic=traffic) as address:
        yield f"git:{address}/mesh.git"


@pytest.mark.parametrize(
    ("filters", "protocol", "downloads"), [("true", 2, 0), ("false", 2, 1), ("true", 0, 1), ("false", 0, 1)]
)
def test_unread_files_are_downloaded_only_as_a_fallback(remote, traffic, monkeypatch, filters, protocol, downloads):
    """A server without filters, or without requests for single blobs, sends the branch once. Later files can be read too."""
    on_server("config", "uploadpack.allowFilter", filters)
    monkeypatch.setenv("GIT_CONFIG_PARAMETERS", f"'protocol.version'='{protocol}'")
    files = {"runs/a": b"a\r\n\0", "runs/same": b"a\r\n\0", "runs/empty": b""}
    add_files(remote, {**files, "logs/large": LARGE})
    traffic.size = 0
    with open_remote_store(remote) as store:
        found = dict(read_files(store, ["runs/none", *files]))
        assert isinstance(found.pop("runs/none"), HistoryProblem)
        assert found == files
        assert store.add({"logs/own": b"own"}) == 1
        assert traffic.size // len(LARGE) == downloads
        add_files(remote, {"runs/later": b"later"})
        assert "runs/later" in store.names()
        assert store.read("runs/later") == b"later"


def test_requests_do_not_grow_with_the_number_of_records(remote, traffic, tmp_path):
    """A project pulls 40 decisions and delivery records with as many requests as one."""
    requests = set()
    for count in (1, 40):
        keys = [f"{count}-{number}" for number in range(count)]
        fields = {"channel": "c", "thread": "t", "occasion": "o", "state": "delivered", "action": "{}", "at": START}
        files = dict(encode_delivery(DeliveryRecord(key=key, position=1, not_before=0, attempts=1, **fields)) for key in keys)
        files |= {decision_name(key.encode(), at=START, override=True): key.encode() for key in keys}
        add_files(remote, {f"projects/p{count}/{name}": data for name, data in files.items()})
        traffic.requests = 0
        with open_test_history(tmp_path / str(count)) as history, open_remote_store(remote) as store:
            assert pull(history, RemoteArea(store, f"p{count}")) == TransferReport(deliveries=count, decisions=count)
        requests.add(traffic.requests)
    assert len(requests) == 1


def test_nothing_is_force_pushed(remote):
    """On a server that would accept a forced push, each of four racing pushes extends the previous tip and only adds files."""
    on_server("config", "core.logAllRefUpdates", "true")
    with ThreadPoolExecutor(4) as pool:
        assert list(pool.map(lambda name: add_files(remote, {f"runs/{name}": name.encode()}), "abcd")) == [1] * 4
    tips = on_server("reflog", "--format=%H", "chaos-history").split()
    assert len(tips) == 4
    assert tips == on_server("rev-list", "chaos-history").split()
    assert not on_server("log", "--diff-filter=DMR", "chaos-history")


def test_a_full_server_is_named_in_the_hint(remote, tmp_path):
    """Neither the URL nor the permissions are to blame."""
    (hook,) = (path / "pre-receive" for path in tmp_path.glob("*.git/hooks"))
    hook.write_text("#!/bin/sh\nexec cat >/dev/full\n")
    hook.chmod(0o755)
    with pytest.raises(HistoryProblem) as raised:
        add_files(remote, {"runs/a": b"a"})
    assert "disk space" in raised.value.hint
