"""A real S3-compatible server (SeaweedFS) with one bucket, run on loopback for tests."""

import atexit
import contextlib
import functools
import json
import os
import select
import shutil
import socket
import socketserver
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import httpx2
import pytest

BUCKET, KEY, SECRET = "chaos", "jo", "a-key-for-this-test-only"
_STARTUP_TIMEOUT_S = 90


def find_weed_binary() -> str | None:
    """Return the SeaweedFS binary from the tests' Python environment or from the PATH, or None."""
    beside = Path(sys.executable).with_name("weed")
    return str(beside) if beside.exists() else shutil.which("weed")


def free_ports(count: int) -> list[int]:
    """Return free ports for which the port 10,000 higher is also free, because SeaweedFS binds both."""
    found: list[int] = []
    for port in range(21_000 + hash(str(Path.cwd())) % 1000, 50_000, 7):
        with contextlib.suppress(OSError, OverflowError), contextlib.ExitStack() as held:
            for one in (port, port + 10_000):
                held.enter_context(socket.create_server(("127.0.0.1", one)))
            found.append(port)
        if len(found) == count:
            return found
    raise AssertionError("no free ports")


@functools.cache
def shared_s3_address() -> str:
    """Return the endpoint of the server that all tests of this process share. Each test needs its own prefix."""
    stack = contextlib.ExitStack()
    address = stack.enter_context(run_s3_server(Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="s3-")))))
    atexit.register(stack.close)
    return address


@contextlib.contextmanager
def run_s3_server(folder: Path) -> Iterator[str]:
    """Run the server and yield its S3 endpoint URL. Skip the test if SeaweedFS is not installed."""
    program = find_weed_binary()
    if program is None:
        pytest.skip("needs SeaweedFS: .ci/install")
    s3, master, volume, filer, metrics = free_ports(5)
    (folder / "data").mkdir(parents=True)
    identity = {"name": "jo", "credentials": [{"accessKey": KEY, "secretKey": SECRET}], "actions": ["Admin"]}
    (folder / "s3.json").write_text(json.dumps({"identities": [identity]}), encoding="ascii")
    arguments = [
        program, "server", "-s3", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", f"-dir={folder / 'data'}", f"-s3.port={s3}",
        f"-master.port={master}", f"-volume.port={volume}", f"-filer.port={filer}", f"-metricsPort={metrics}", "-volume.max=20",
        "-master.volumeSizeLimitMB=64", "-master.telemetry=false", "-s3.port.iceberg=0",
        f"-s3.config={folder / 's3.json'}",
    ]  # fmt: skip
    with (folder / "weed.log").open("wb") as log:
        process = subprocess.Popen(arguments, stdout=log, stderr=log, cwd=folder, env={**os.environ, "TMPDIR": str(folder)})
    try:
        make_bucket(f"http://127.0.0.1:{filer}", process, folder / "weed.log")
        wait_for_keys(f"http://127.0.0.1:{s3}")
        yield f"http://127.0.0.1:{s3}"
    finally:
        process.kill()
        process.wait(10)
        for port in (s3, master, volume, filer):  # SeaweedFS always creates these sockets in /tmp
            for left in Path("/tmp").glob(f"seaweedfs-*-{port}.sock"):
                left.unlink(missing_ok=True)
            for left in Path("/tmp").glob(f"seaweedfs-*-{port + 10_000}.sock"):
                left.unlink(missing_ok=True)


@contextlib.contextmanager
def relay_with_outage(address: str, *, away: threading.Event) -> Iterator[str]:
    """Yield the URL of a TCP relay to the server. While ``away`` is set, it drops all connections, including open ones."""

    def relay(client: socket.socket, *_: object) -> None:
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", int(address.rpartition(":")[2]))) as store:
            while True:
                ready = select.select([client, store], [], [])[0][0]
                if away.is_set() or not (data := ready.recv(2**16)):
                    return
                (store if ready is client else client).sendall(data)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), relay) as listener:
        listener.daemon_threads = True
        threading.Thread(target=listener.serve_forever).start()
        try:
            yield f"http://127.0.0.1:{listener.server_address[1]}"
        finally:
            listener.shutdown()


def s3_variables(address: str) -> dict[str, str]:
    """Return the ``AWS_*`` environment variables that a job needs to use the server."""
    keys = {"AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": SECRET}
    return {"AWS_ENDPOINT": address, "AWS_ALLOW_HTTP": "true", "AWS_REGION": "us-east-1", **keys}


def make_bucket(filer: str, process: subprocess.Popen[bytes], log: Path) -> None:
    """Create the bucket with retries, because the server returns errors for a while after it starts to listen."""
    if not _poll_until(lambda client: client.post(f"{filer}/buckets/{BUCKET}/").is_success, process):
        raise AssertionError(f"SeaweedFS did not come up:\n{log.read_text(errors='replace')[-2000:]}")


def wait_for_keys(s3: str) -> None:
    """Wait until the server rejects unauthenticated requests."""
    assert _poll_until(lambda client: client.get(f"{s3}/{BUCKET}").status_code == 403, None), "it lets everybody in"


def _poll_until(done: Callable[[httpx2.Client], bool], process: subprocess.Popen[bytes] | None) -> bool:
    until = time.monotonic() + _STARTUP_TIMEOUT_S
    with httpx2.Client(trust_env=False, timeout=300) as client:
        while time.monotonic() < until and (process is None or process.poll() is None):
            with contextlib.suppress(httpx2.HTTPError):
                if done(client):
                    return True
            time.sleep(0.3)
    return False
