"""The examples in the manual of the Python API work."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.paths import ROOT

BLOCKS = re.findall(r"```python\n(.*?)```", (ROOT / "docs/python/python-api.md").read_text(), re.DOTALL)


@pytest.mark.parametrize(
    ("number", "runner"), [(0, ()), (1, ("-m", "pytest", "--disable-plugin-autoload", "-p", "meshkit_chaos")), (3, ())]
)
def test_the_example_passes(number, runner):
    """Each example runs on the starter files, as the manual says."""
    Path("test_example.py").write_text(BLOCKS[number])
    done = subprocess.run([sys.executable, *runner, "test_example.py"], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
