"""Images for the Compose projects in ``stacks``, made from the programs on this machine."""

import re
import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest

from tests.support.environments.compose.private_docker_engine import PrivateEngine, run_checked

PROGRAMS = {
    "nats-server": ("nats-server",),
    "redis": ("redis-server", "redis-cli"),
    "patroni": ("patroni", "etcd"),
}
PATRONI_FILES = (
    "bin/python3",
    "lib/python3*",
    "lib/postgresql/*/bin",
    "lib/postgresql/*/lib/*.so",
    "share/postgresql",
    "lib/*/ossl-modules",
)
"""Patterns below /usr."""


def make_image(engine: PrivateEngine, name: str) -> None:
    """Build ``local/NAME`` unless it exists. Those in PROGRAMS get a shell. Skips the test if a program is not installed."""
    if name not in PROGRAMS:
        engine.image_of(name)
    if engine.docker("images", "--quiet", f"local/{name}"):
        return
    programs = [shutil.which(one, path="/usr/bin:/usr/sbin:/bin") or pytest.skip(f"needs {one}") for one in PROGRAMS[name]]
    files = [*map(Path, programs)]
    if name == "patroni":
        files += (path for pattern in PATRONI_FILES for path in Path("/usr").glob(pattern) if "llvm" not in path.name)
    patterns = ("lib-dynload/*.so", "dist-packages/psycopg2/*.so", "postgres", "pg_basebackup")
    linked = [*files, *(found for path in files for pattern in patterns for found in path.glob(pattern))]
    libraries = re.findall(r"(/\S+) \(0x", subprocess.run(["ldd", *linked], capture_output=True, text=True, check=False).stdout)
    with tempfile.TemporaryDirectory() as folder:
        root, archive = Path(folder, "root"), Path(folder, "root.tar")
        for directory in ("bin", "etc", "tmp", "usr/share/zoneinfo"):
            (root / directory).mkdir(parents=True)
        (root / "tmp").chmod(0o1777)
        (root / "etc/passwd").write_text("root:x:0:0::/:/bin/sh\npostgres:x:70:70::/tmp:/bin/sh\n")
        shutil.copy(shutil.which("busybox"), root / "bin")
        for applet in set(run_checked("busybox", "--list").split()) - {"busybox"}:
            (root / "bin" / applet).symlink_to("busybox")
        run_checked("tar", "-C", root, "-cf", archive, ".")
        run_checked(
            "tar", "--dereference", "--hard-dereference", "--ignore-failed-read", "-rf", archive, *files, *set(libraries)
        )
        engine.docker("import", archive, f"local/{name}")
