"""A real PostgreSQL server for tests, run by an unprivileged user on a Unix socket in a temporary directory."""

import contextlib
import os
import pwd
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

import pytest


def find_postgres_bin() -> Path | None:
    """Return the binary directory of the newest installed PostgreSQL, or None."""
    found = sorted(Path("/usr/lib/postgresql").glob("*/bin/initdb"), key=lambda path: int(path.parts[-3]))
    return found[-1].parent if found else None


@contextlib.contextmanager
def run_postgres(**settings: object) -> Iterator[str]:
    """Run a temporary server with the given settings and yield its URL. Skip the test if PostgreSQL is not installed."""
    where = find_postgres_bin()
    if where is None:
        pytest.skip("no PostgreSQL server: apt package postgresql")
    user = "nobody" if os.getuid() == 0 else pwd.getpwuid(os.getuid()).pw_name
    folder = Path(tempfile.mkdtemp(prefix="pg-"))
    if os.getuid() == 0:
        shutil.chown(folder, user)
    as_user = {"user": user, "group": pwd.getpwnam(user).pw_gid, "extra_groups": []} if os.getuid() == 0 else {}
    environment = {"PATH": os.environ["PATH"], "LC_ALL": "C", "HOME": str(folder)}
    data = folder / "data"
    try:
        subprocess.run(
            [where / "initdb", "--pgdata", data, "--username", "chaos", "--auth", "trust", "--encoding", "UTF8", "--no-sync"],
            check=True, capture_output=True, cwd=folder, env=environment, timeout=300, **as_user,  # type: ignore[call-overload]  # as_user has mixed value types
        )  # fmt: skip
        with _serve_data_dir(where, data, folder, environment=environment, as_user=as_user, **settings) as url:
            yield url
    finally:
        shutil.rmtree(folder, ignore_errors=True)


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
    for _ in range(100):
        if run_query(copy, f"SELECT pg_last_wal_replay_lsn() >= '{written}'") == "t":
            return
        subprocess.run(["sleep", "0.05"], check=False, timeout=5)
    raise AssertionError("the replica did not follow")


def wait_until_ready(where: Path, folder: Path) -> None:
    """Poll ``pg_isready`` until the server accepts connections."""
    for _ in range(300):
        arguments = [where / "pg_isready", "--host", folder, "--timeout", "1"]
        if subprocess.run(arguments, capture_output=True, check=False).returncode == 0:
            return
        with contextlib.suppress(subprocess.TimeoutExpired):
            subprocess.run(["sleep", "0.3"], check=False, timeout=5)
    raise AssertionError("PostgreSQL did not come up")
