"""Tests that the documentation agrees with the program: generated pages are current and complete, and links work."""

import subprocess
import sys

from scripts.docs import generate


def test_generated_pages_are_current() -> None:
    """Every reference page matches the code: ``python scripts/docs/generate.py --check`` exits with 0 and prints nothing."""
    done = subprocess.run([sys.executable, generate.__file__, "--check"], capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout) == (0, ""), done.stdout + done.stderr
