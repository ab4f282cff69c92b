"""Runs shell steps as GitHub's and Azure's runners do: as an ordinary user with sudo, in a system service."""

import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping
from pathlib import Path

from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.reader import read_record
from tests.support.lab.lab_runs import wait_for
from tests.support.lab.leftovers import MachineSnapshot

USER, HOME = "runner", Path("/runner")
VERDICTS = (0, 2)
"""The exit codes of `pass` and `inconclusive`. An emulated CPU may stall the measurements."""
# With KillMode=process, as in GitHub's unit, systemd does not hide the processes that a step leaves behind.
_SERVICE = ("systemd-run", "--wait", "--pipe", "--quiet", "--collect", f"--uid={USER}", "-pKillMode=process")


class HostedRunner:
    """One job's workspace and temporary directory."""

    def __init__(self) -> None:
        self.folder = Path(tempfile.mkdtemp(dir=HOME, prefix="job-"))
        self.workspace, self.temporary = self.folder / "work", self.folder / "tmp"
        for folder in (self.folder, self.workspace, self.temporary):
            folder.mkdir(exist_ok=True)
            shutil.chown(folder, USER, USER)
        self.variables = {
            "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
            "TMPDIR": str(self.temporary),
            "MESHKIT_CHAOS_MACHINE": "ignored",  # the emulated machine is always overloaded
        }
        self._before = MachineSnapshot.now()

    def write(self, name: str, text: str) -> Path:
        file = self.workspace / name
        file.write_text(text)
        shutil.chown(file, USER, USER)
        return file

    def step(self, script: str, variables: Mapping[str, str] | None = None, *, codes: tuple[int, ...] = (0,)) -> str:
        """Run a script in the workspace, assert that it exits with one of ``codes``, and return its stdout."""
        file = self.write("../step.sh", script)
        settings = [f"--setenv={name}={text}" for name, text in {**self.variables, **(variables or {})}.items()]
        argv = (*_SERVICE, f"--working-directory={self.workspace}", *settings, "bash", "-e", file)
        done = subprocess.run(argv, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
        sys.stdout.write(f"$ {script}\n{done.stderr}{done.stdout}")  # pytest shows this if the test fails
        assert done.returncode in codes
        return done.stdout

    def effective_faults(self, results: str) -> list[str]:
        """Assert that each run below a directory was rolled back, and return the faults that took effect."""
        found: list[str] = []
        for journal in (self.workspace / results).glob("**/journal.jsonl"):
            record = read_record(journal.parent)
            assert [event.differences for _, event in record.of(ev.EnvironmentVerified)] == [()]
            assert [event.left for _, event in record.of(ev.TeardownDone)] == [()]
            assert [*record.of(ev.FaultFailed), *record.of(ev.RevertFailed)] == []
            effects = [event for _, event in record.of(ev.EffectObserved)]
            assert [event for event in effects if not event.bit] == []
            proved = {event.node for event in effects}
            found += [event.fault for _, event in record.of(ev.FaultIntended) if event.node in proved]
        return sorted(found)

    def assert_nothing_is_left(self) -> None:
        """Wait for systemd and the kernel, which release cgroups and loop devices a little later."""
        wait_for(lambda: not any(self._leftovers()), within=60, what=lambda: "\n".join(self._leftovers()))

    def _leftovers(self) -> Iterator[str]:
        """Yield what the job has left. A process that is still running keeps the cgroup of its service or scope alive."""
        yield from MachineSnapshot.now().new_since(self._before, marks=("",))
        yield from (f"temporary file: {path}" for path in self.temporary.iterdir())
        foreign = subprocess.check_output(("find", HOME, "!", "-user", USER), text=True)
        yield from (f"not the user's: {path}" for path in foreign.splitlines())
