"""A real PostgreSQL server for tests, run by an unprivileged user on a Unix socket in a temporary directory."""

import atexit
import contextlib
import functools
import itertools
import os
import pwd
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

import psycopg
import pytest

_numbers = itertools.count()
_until_exit = contextlib.ExitStack()


def find_postgres_bin() -> Path | None:
    """Return the binary directory of the newest installed PostgreSQL, or None."""
    found = sorted(Path("/usr/lib/postgresql").glob("*/bin/initdb"), key=lambda path: int(path.parts[-3]))
    return found[-1].parent if found else None


@contextlib.contextmanager
def create_database() -> Iterator[str]:
    """Yield the URL of an empty database on the server that all tests of this process share."""
    server, name = _start_shared_server(), f"test_{next(_numbers)}"
    with psycopg.connect(server, autocommit=True) as connection:
        connection.execute(f"CREATE DATABASE {name}")
    yield server.replace("/postgres?", f"/{name}?")


@functools.cache
def _start_shared_server() -> str:
    return _until_exit.enter_context(run_postgres())


@contextlib.contextmanager
def run_postgres(**settings: object) -> Iterator[str]:
    """Run a server of its own for a test that stops or configures it, and yield its URL."""
    where = find_postgres_bin()
    if where is None:
        pytest.skip("no PostgreSQL server: apt package postgresql")
    with _create_folder() as (folder, as_user):
        subprocess.run(["cp", "-a", _initialise_cluster(where), folder], check=True)
        with _serve_data_dir(where, folder / "data", folder, environment={"LC_ALL": "C"}, as_user=as_user, **settings) as url:
            yield url


@functools.cache
def _initialise_cluster(where: Path) -> Path:
    folder, as_user = _until_exit.enter_context(_create_folder())
    command = [where / "initdb", "--pgdata=data", "--username=chaos", "--auth=trust", "--encoding=UTF8", "--no-sync"]
    subprocess.run(command, check=True, capture_output=True, cwd=folder, env={"LC_ALL": "C"}, timeout=300, **as_user)
    atexit.register(_until_exit.close)
    return folder / "data"


@contextlib.contextmanager
def _create_folder() -> Iterator[tuple[Path, dict[str, object]]]:
    """Yield a temporary directory, and the arguments that start a process as its owner. PostgreSQL rejects root."""
    with tempfile.TemporaryDirectory(prefix="pg-", ignore_cleanup_errors=True) as folder:
        if os.getuid() != 0:
            yield Path(folder), {}
            return
        shutil.chown(folder, "nobody")
        yield Path(folder), {"user": "nobody", "group": pwd.getpwnam("nobody").pw_gid, "extra_groups": []}


def crash_postgres(url: str) -> None:
    """Stop the server immediately, without a checkpoint."""
    pid = Path(url.rpartition("=")[2], "data/postmaster.pid")
    os.kill(int(pid.read_text().partition("\n")[0]), signal.SIGQUIT)
    while pid.exists():
        time.sleep(0.05)


@contextlib.contextmanager
def restart_postgres(url: str) -> Iterator[None]:
    """Restart a crashed server for the duration of the block."""
    where, folder = find_postgres_bin(), Path(url.rpartition("=")[2])
    assert where is not None, "its server ran"
    user = pwd.getpwuid(folder.stat().st_uid)
    as_user = {"user": user.pw_name, "group": user.pw_gid, "extra_groups": []} if os.getuid() == 0 else {}
    with _serve_data_dir(where, folder / "data", folder, environment={"LC_ALL": "C"}, as_user=as_user):
        yield


@contextlib.contextmanager
def run_standby(url: str) -> Iterator[str]:
    """Run a read-only streaming replica of the server and yield its URL."""
    where, folder = find_postgres_bin(), Path(url.rpartition("=")[2])
    assert where is not None, "its server runs"
    own, user = folder / "standby", pwd.getpwuid(folder.stat().st_uid)
    as_user = {"user": user.pw_name, "group": user.pw_gid, "extra_groups": []} if os.getuid() == 0 else {}
    environment = {"PATH": os.environ["PATH"], "LC_ALL": "C", "HOME": str(folder)}
    copied = [where / "pg_basebackup", "-h", folder, "-U", "chaos", "-D", own / "data", "-R", "-X", "stream", "--no-sync"]
    subprocess.run(
        [*copied, "-c", "fast"],
        check=True, capture_output=True, cwd=folder, env=environment, timeout=300, **as_user,  # type: ignore[call-overload]  # as_user has mixed value types
    )  # fmt: skip
    with _serve_data_dir(where, own / "data", own, environment=environment, as_user=as_user) as copy:
        yield copy


@contextlib.contextmanager
def _serve_data_dir(
    where: Path, data: Path, sockets: Path, *, environment: dict[str, str], as_user: dict[str, object], **more: object
) -> Iterator[str]:
    """Run a server on an existing data directory and yield its URL."""
    settings = {"listen_addresses": "", "unix_socket_directories": sockets, "max_connections": 300, "fsync": "off"} | more
    given = [part for name, value in settings.items() for part in ("-c", f"{name}={value}")]
    process = subprocess.Popen(
        [where / "postgres", "-D", data, *given],
        stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, cwd=sockets, env=environment, **as_user,  # type: ignore[call-overload]  # as_user has mixed value types
    )  # fmt: skip
    try:
        wait_until_ready(where, sockets)
        yield f"postgresql://chaos@/postgres?host={sockets}"
    finally:
        process.send_signal(signal.SIGINT)
        process.wait(30)


def wait_for_replica(url: str, copy: str) -> None:
    """Wait until the replica has replayed everything that the primary has written."""
    where = find_postgres_bin()
    assert where is not None, "their servers run"

    def run_query(of: str, query: str) -> str:
        asked = [where / "psql", "-qAt", of, "-c", query]
        return subprocess.run(asked, check=True, capture_output=True, text=True, timeout=300).stdout.strip()

    written = run_query(url, "SELECT pg_current_wal_flush_lsn()")
    for _ in range(1200):
        if run_query(copy, f"SELECT pg_last_wal_replay_lsn() >= '{written}'") == "t":
            return
        time.sleep(0.1)
    raise AssertionError("the replica did not follow")


def wait_until_ready(where: Path, folder: Path) -> None:
    """Poll ``pg_isready`` until the server accepts connections."""
    for _ in range(1200):
        arguments = [where / "pg_isready", "--host", folder, "--timeout", "1"]
        if subprocess.run(arguments, capture_output=True, check=False).returncode == 0:
            return
        time.sleep(0.1)
    raise AssertionError("PostgreSQL did not come up")
