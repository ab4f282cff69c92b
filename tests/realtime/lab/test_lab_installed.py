"""Tests for the package as users have it: installed in its own virtual environment and run from any directory."""

import shutil
import signal
import subprocess
import sys
import sysconfig
from pathlib import Path

import pytest

from meshkit_chaos.verdict.journal import events as ev
from tests.support.lab.lab_runs import (
    JOURNAL_READ_DELAY_S,
    LabRun,
    Sandbox,
    assert_undone,
    let_pass,
)
from tests.support.paths import ROOT

_ROOT = ROOT
_SHADOWING_MODULES = ("json", "meshkit_chaos", "msgspec", "signal", "select", "asyncio", "sitecustomize", "usercustomize")


@pytest.fixture(scope="module")
def installed(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The interpreter of a virtual environment that has the package installed and cannot see the checkout."""
    venv = tmp_path_factory.mktemp("installed") / "venv"
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", str(venv)], check=True, timeout=300)
    (packages,) = venv.glob("lib/python*/site-packages")
    install = [sys.executable, "-m", "pip", "install", "-q", "--disable-pip-version-check", "--no-deps", "--no-build-isolation"]
    subprocess.run([*install, "--root-user-action=ignore", "--target", str(packages), str(_ROOT)], check=True, timeout=300)
    (packages / "dependencies.pth").write_text(sysconfig.get_path("purelib") + "\n", encoding="utf-8")
    python = venv / "bin" / "python"
    where = [str(python), "-P", "-c", "import meshkit_chaos; print(meshkit_chaos.__file__)"]
    found = subprocess.run(where, capture_output=True, text=True, check=True, timeout=300).stdout
    assert Path(found).is_relative_to(packages), found
    return python


@pytest.fixture
def elsewhere(lab: Sandbox, installed: Path) -> Sandbox:
    """A sandbox that runs the installed package."""
    lab.python = str(installed)
    return lab


def kill_runner_during_fault(run: LabRun) -> None:
    run.reached(ev.FaultInjected)
    let_pass(JOURNAL_READ_DELAY_S)
    run.strike()
    run.ended()
    run.corner.gone(what="runner of the installed package killed")


def read_cmdline(pid: int) -> list[str]:
    return Path(f"/proc/{pid}/cmdline").read_bytes().decode().split("\0")


def test_installed_watchdog_ignores_shadowing_modules(elsewhere: Sandbox) -> None:
    """Neither the command nor its watchdog imports files in the working directory that are named like modules."""
    here = elsewhere.folder / "here"
    here.mkdir()
    for name in _SHADOWING_MODULES:
        (here / f"{name}.py").write_text(f"open({str(elsewhere.folder / 'was-run')!r}, 'a').write({name!r})\n")
    run = elsewhere.run("leader-paused-long", cwd=here)
    run.reached(ev.FaultInjected)
    assert read_cmdline(run.watchdog)[0] == elsewhere.python
    kill_runner_during_fault(run)
    assert_undone(run)
    assert not (elsewhere.folder / "was-run").exists()


def test_rollback_works_from_a_deleted_working_directory(elsewhere: Sandbox) -> None:
    """The command and watchdog can start in a deleted directory, because they use only absolute paths."""
    gone = elsewhere.folder / "gone"
    gone.mkdir()
    elsewhere.number += 1
    file, out = elsewhere.folder / "chaos-scenarios.yaml", elsewhere.folder / "out"
    words = (
        f'rmdir "{gone}" && exec "{elsewhere.python}" -P -m meshkit_chaos run leader-paused-long --file "{file}" --out "{out}"'
    )
    talk = elsewhere.folder / "talk"
    with talk.open("wb") as output:
        process = subprocess.Popen(
            ["sh", "-c", words],
            cwd=gone,
            env=elsewhere.variables(),
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,
        )
    run = LabRun(elsewhere, process, out, "leader-paused-long", talk, talk)
    kill_runner_during_fault(run)
    assert_undone(run)


def test_rollback_works_after_cwd_and_results_are_deleted(elsewhere: Sandbox) -> None:
    """If the working directory is deleted with the results in it, the watchdog rolls back from what it has already read."""
    here = elsewhere.folder / "here"
    here.mkdir()
    words = ("run", "leader-paused-long", "--file", str(elsewhere.folder / "chaos-scenarios.yaml"), "--out", "out")
    run = elsewhere.start(*words, scenario="leader-paused-long", out=here / "out", cwd=here)
    run.reached(ev.FaultInjected)
    let_pass(JOURNAL_READ_DELAY_S)
    run.strike(signal.SIGSTOP)
    shutil.rmtree(here)
    run.strike()
    run.ended()
    elsewhere.gone(what="working folder deleted, runner killed")


def test_installed_package_includes_its_packs(elsewhere: Sandbox) -> None:
    """``init`` writes exactly the pack files of the checkout below their schema comments, and no compiled bytecode."""
    code, listed, stderr = elsewhere.command("init", "--mesh")
    assert (code, "meshkit" in listed) == (0, True), stderr
    assert elsewhere.command("init", str(elsewhere.folder / "mesh"), "--mesh", "meshkit")[0] == 0
    pack = _ROOT / "src/meshkit_chaos/packs/meshkit"
    written = {path.name: path.read_bytes() for path in (elsewhere.folder / "mesh").iterdir() if path.name != ".chaos-schemas"}
    written = {name: data.partition(b"\n")[2] if name.endswith(".yaml") else data for name, data in written.items()}
    assert written == {path.name: path.read_bytes() for path in pack.iterdir() if path.is_file()}
