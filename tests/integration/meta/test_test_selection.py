"""The samples of matrices and the rule of the unit tier, tried on small suites."""

import os
import subprocess
import sys

import pytest

from tests.support.paths import ROOT
from tests.support.thoroughness import THOROUGH

MATRICES = """
import pytest

@pytest.mark.sample(2)
@pytest.mark.parametrize("case", "abcd")
def test_spaced(case): ...

@pytest.mark.sample("d")
@pytest.mark.parametrize("case", "abcd")
def test_named(case): ...

@pytest.mark.parametrize("case", [pytest.param("a", marks=pytest.mark.nightly), "b"])
def test_marked(case): ...
"""


def run_suite(folder, text, *options, thorough=""):
    (folder / "test_suite.py").write_text(text)
    command = [sys.executable, "-m", "pytest", "-q", "--disable-plugin-autoload", "-p", "tests.conftest", *options]
    return subprocess.run(
        command, cwd=folder, env=os.environ | {THOROUGH: thorough}, capture_output=True, text=True, check=False
    )


@pytest.mark.parametrize(("thorough", "cases"), [("", "acdb"), ("1", "abcdabcdab")])
def test_a_matrix_runs_its_sample_unless_the_run_is_thorough(tmp_path, thorough, cases):
    """A count, a list of ids and a mark on one case each choose the sample."""
    listed = run_suite(tmp_path, MATRICES, "--collect-only", thorough=thorough).stdout.splitlines()
    assert "".join(line[-2] for line in listed if line.startswith("test_suite.py::")) == cases


def test_a_wrong_choice_of_cases_fails_its_test(tmp_path):
    """A renamed case must not silently leave a sample, and every test needs a case that runs."""
    done = run_suite(tmp_path, MATRICES.replace('sample("d")', 'sample("d", "e")').replace(', "b"]', "]"))
    assert done.returncode == pytest.ExitCode.TESTS_FAILED
    assert ("names ['e']" in done.stdout, "every case is marked nightly" in done.stdout) == (True, True)


def test_a_unit_test_cannot_start_a_process(tmp_path):
    """Code under test cannot hide the attempt by catching exceptions."""
    (tmp_path / "conftest.py").write_text((ROOT / "tests/unit/conftest.py").read_text())
    text = "import contextlib, subprocess\ndef test_it():\n    with contextlib.suppress(Exception): subprocess.run(['true'])\n"
    done = run_suite(tmp_path, text)
    assert done.returncode == pytest.ExitCode.TESTS_FAILED
    assert "tests/integration" in done.stdout
