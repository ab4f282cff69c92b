"""Tests that the watchdog has few imports, because every run waits for it to start."""

import subprocess
import sys

_IMPORT_CHECK_PROGRAM = (
    "import sys, meshkit_chaos.run.rollback.watchdog; print({'pydantic', 'yaml', 'jinja2', 'httpx2'} & sys.modules.keys())"
)


def test_watchdog_imports_no_heavy_libraries() -> None:
    """The watchdog reverts from a record and reads no YAML, so it imports none of pydantic, yaml, jinja2 and httpx2."""
    done = subprocess.run([sys.executable, "-c", _IMPORT_CHECK_PROGRAM], capture_output=True, text=True, check=False)
    assert (done.stdout, done.stderr) == ("set()\n", "")
