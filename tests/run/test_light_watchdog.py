"""Every run starts a watchdog: what it has to load is the time that a run waits for it."""

from __future__ import annotations

import subprocess
import sys

_LOADED = "import sys, meshkit_chaos.run.watchdog_main; print({'pydantic', 'yaml', 'jinja2', 'httpx2'} & sys.modules.keys())"


def test_a_watchdog_needs_no_grammar() -> None:
    """It undoes what stands in a record, and reads no document that people write."""
    done = subprocess.run([sys.executable, "-c", _LOADED], capture_output=True, text=True, check=False)
    assert (done.stdout, done.stderr) == ("set()\n", "")
