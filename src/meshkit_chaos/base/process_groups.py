"""End a child's process group even if this process is killed."""

import contextlib
import subprocess
from collections.abc import Iterator


@contextlib.contextmanager
def killed_with_this_process(group: int) -> Iterator[None]:
    """Kill a process group if this process dies inside the block."""
    script = ("/bin/sh", "-c", f"read line; kill -9 -{group}")
    quiet = subprocess.DEVNULL
    with subprocess.Popen(script, stdin=subprocess.PIPE, stdout=quiet, stderr=quiet, env={}, start_new_session=True) as guard:
        try:
            yield
        finally:
            guard.kill()
