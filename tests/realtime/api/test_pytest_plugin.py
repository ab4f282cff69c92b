"""Tests for the pytest plug-in, run in a separate pytest process."""

import subprocess
import sys
from pathlib import Path
from xml.etree import ElementTree as ET

from meshkit_chaos.environments.registry import list_environment_ids


def run_pytest(source):
    Path("test_it.py").write_text(source)
    only_ours = ["--disable-plugin-autoload", "-p", "meshkit_chaos"]
    command = [sys.executable, "-m", "pytest", *only_ours, "--junitxml=junit.xml", "--basetemp=tmp", "test_it.py"]
    subprocess.run(command, check=False, capture_output=True)
    return {case.get("name"): case for case in ET.parse("junit.xml").iter("testcase")}


def test_only_a_pass_passes_and_a_failure_has_its_report():
    """A missed objective, an empty selection and a missing file all fail the test."""
    cases = run_pytest(
        "def test_pass(chaos_run): chaos_run('leader-killed')\n"
        "def test_fail(chaos_run): chaos_run(file='strict.yaml')\n"
        "def test_nothing(chaos_run): chaos_run('no-such-*')\n"
        "def test_absent(chaos_run): chaos_run(file='absent.yaml')\n"
    )
    assert [name for name, case in cases.items() if case.find("failure") is None] == ["test_pass"]
    report = cases["test_fail"].find("properties/property[@name='chaos_report']").get("value")
    assert Path(report).is_file()
    assert report in cases["test_fail"].find("failure").text


def test_it_imports_nothing_unless_a_test_uses_it():
    """Only the plug-in's own module is loaded."""
    loaded = "sorted(name for name in sys.modules if name.startswith('meshkit_chaos.'))"
    cases = run_pytest(f"import sys\ndef test_other(): assert {loaded} == ['meshkit_chaos.pytest_plugin']")
    assert not list(cases["test_other"])


def test_the_environment_fixture_starts_and_removes_real_processes():
    """A scenario runs on the environment of the test."""
    cases = run_pytest(
        "def test_real(chaos_environment, chaos_run):\n"
        "    chaos_run('killed', file='real.yaml', environment=chaos_environment('servers.yaml'))\n"
    )
    assert [child.tag for child in cases["test_real"]] == ["properties"]
    assert not list_environment_ids()
