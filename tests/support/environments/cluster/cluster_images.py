"""Container images for the test cluster, built from this machine's programs."""

import hashlib
import io
import json
import platform
import re
import subprocess
import tarfile
from collections.abc import Mapping, Sequence
from pathlib import Path

from meshkit_chaos.environments.kinds.process.specs import find_binary

Files = Mapping[str, Path | str]
"""Paths in an image, each with the file or directory to copy, or with the text of the file."""

SYSTEM_PYTHON = "/usr/bin/python3"
SANDBOX_IMAGE = "localhost/sandbox:1"
_UNNEEDED_MODULES = (
    "config-",
    "distutils",
    "ensurepip",
    "idlelib",
    "lib2to3",
    "pydoc_data",
    "sitecustomize",
    "test",
    "tkinter",
)
_ETC = {
    "/etc/nsswitch.conf": "hosts: files dns\n",
    "/etc/passwd": "root:x:0:0::/:/bin/sh\nnobody:x:65534:65534::/:/bin/sh\n",
    "/etc/protocols": "ip 0 IP\nicmp 1 ICMP\ntcp 6 TCP\nudp 17 UDP\nipv6-icmp 58 IPv6-ICMP\n",
}


def _add(archive: tarfile.TarFile, name: str, content: bytes = b"", **fields: object) -> None:
    entry = tarfile.TarInfo(name.lstrip("/"))
    for field, value in {"size": len(content), "mode": 0o755, **fields}.items():
        setattr(entry, field, value)
    archive.addfile(entry, io.BytesIO(content))


def _with_libraries(files: Files) -> Files:
    """Replace directories with their files, and add the shared libraries of programs and extension modules."""
    found = {}
    for name, source in files.items():
        if isinstance(source, Path) and source.is_dir():
            found |= {f"{name}/{path.relative_to(source)}": path for path in source.rglob("*") if path.is_file()}
        else:
            found[name] = source
    linked = [path for name, path in found.items() if isinstance(path, Path) and ("/bin/" in name or name.endswith(".so"))]
    listing = subprocess.run(["ldd", *linked], capture_output=True, text=True, check=False).stdout
    return found | {library: Path(library) for library in re.findall(r"\s(/\S+) \(0x", listing)}


def _layer(files: Files) -> bytes:
    with io.BytesIO() as buffer:
        with tarfile.open(fileobj=buffer, mode="w") as layer:
            for directory in sorted({parent for name in files for parent in Path(name).parents[:-1]}):
                _add(layer, str(directory), type=tarfile.DIRTYPE)
            _add(layer, "tmp", type=tarfile.DIRTYPE, mode=0o1777)
            for applet in subprocess.check_output([find_binary("busybox"), "--list"], text=True).split():
                if f"/bin/{applet}" not in files:
                    _add(layer, f"bin/{applet}", type=tarfile.SYMTYPE, linkname="busybox")
            for name, source in files.items():
                if isinstance(source, str):
                    _add(layer, name, source.encode())
                else:  # Python's bytecode is valid only while the source keeps its modification time
                    _add(layer, name, source.read_bytes(), mtime=int(source.stat().st_mtime))
        return buffer.getvalue()


def image_archive(name: str, *, programs: Sequence[str], files: Files, command: Sequence[str]) -> bytes:
    """Return an image in the format of ``docker save``, with busybox and ``programs`` in /bin. Any user can run them."""
    binaries = {f"/bin/{Path(program).name}": Path(find_binary(program)) for program in ("busybox", *programs)}
    layer = _layer(_with_libraries({**_ETC, **binaries, **files}))
    config = {
        "os": "linux",
        "architecture": {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()],
        "config": {"Env": ["PATH=/bin"], "Cmd": command},
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(layer).hexdigest()}"]},
    }
    manifest = [{"Config": "config.json", "RepoTags": [name], "Layers": ["layer.tar"]}]
    with io.BytesIO() as buffer:
        with tarfile.open(fileobj=buffer, mode="w") as archive:
            _add(archive, "layer.tar", layer)
            _add(archive, "config.json", json.dumps(config).encode())
            _add(archive, "manifest.json", json.dumps(manifest).encode())
        return buffer.getvalue()


def python_files() -> Files:
    """Return the files of the system's ``python3`` and its standard library."""
    program = Path(SYSTEM_PYTHON).resolve()
    modules = [path for path in Path("/usr/lib", program.name).iterdir() if not path.name.startswith(_UNNEEDED_MODULES)]
    unwinders = Path("/lib").glob("*/libgcc_s.so.1")  # glibc loads it when a thread exits, so ldd does not list it
    return {"/bin/python3": program} | {str(path): path for path in (*modules, *unwinders)}


def standard_images() -> dict[str, dict]:
    """Return the images that every cluster has, as arguments of ``Cluster.add_image``."""
    return {
        SANDBOX_IMAGE: {"command": ["sh", "-c", "trap exit TERM; while true; do sleep 1000000 & wait; done"]},
        "localhost/busybox:1": {},
        "localhost/etcd:1": {"programs": ["etcd"]},
        "localhost/redis:1": {"programs": ["redis-server", "redis-cli", "redis-sentinel"]},
        # The shell of Debian's static busybox ignores PATH for its own applets, so it would never run the real ip.
        "localhost/helper:1": {"programs": ["nft", "tc", "ip"], "files": {**python_files(), "/bin/sh": Path("/bin/dash")}},
    }
