"""Runs the install script of the documented Jenkinsfile, which downloads packages."""

import shutil
import subprocess

from tests.support.paths import ROOT

PAGE = (ROOT / "docs/automate/ci-other.md").read_text(encoding="utf-8")


def test_the_install_script_installs_the_pinned_versions(tmp_path, monkeypatch) -> None:
    """Every installed dependency has the version in the constraints. This test uses pip's configured index."""
    constraints = shutil.copy(ROOT / "src/meshkit_chaos/ci/pipelines/constraints.txt", tmp_path / "chaos-constraints.txt")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("TOOL_SOURCE", str(ROOT))
    monkeypatch.setenv("PIP_COMPILE", "false")  # compiling would take most of the time
    subprocess.run(["sh", "-c", PAGE.partition("```shell\n")[2].partition("```")[0]], check=True)
    subprocess.run([".venv-chaos/bin/meshkit-chaos", "ci", "--help"], check=True)
    frozen = subprocess.check_output(
        [".venv-chaos/bin/python", "-I", "-m", "pip", "freeze", "--exclude=meshkit-chaos"], text=True
    )
    installed, pinned = (set(text.lower().replace("_", "-").split()) for text in (frozen, constraints.read_text()))
    assert installed
    assert installed <= pinned
