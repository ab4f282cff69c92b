"""A pytest that a test starts does no housekeeping for other pytest sessions."""

import getpass
import os
import subprocess
import sys


def test_a_nested_pytest_leaves_the_directories_of_earlier_sessions_alone(tmp_path):
    """Deleting the files of three whole test suites would count against the timeout of one test."""
    shared = tmp_path / "system-temp"
    earlier = [shared / f"pytest-of-{getpass.getuser()}" / f"pytest-{number}" for number in range(5)]
    for folder in earlier:
        folder.mkdir(parents=True)
    (tmp_path / "test_nested.py").write_text("def test_it(tmp_path):\n    assert tmp_path.is_dir()\n")
    command = [sys.executable, "-m", "pytest", "--disable-plugin-autoload", "test_nested.py"]
    subprocess.run(command, cwd=tmp_path, env={**os.environ, "TMPDIR": str(shared)}, capture_output=True, check=True)
    assert sorted(shared.glob("*/*")) == earlier
