"""Runs GitHub workflows locally with `act` in host mode, with stand-ins for six actions.

The workflow file, its expressions, matrix, conditions, needs, environment and scripts are real, as is everything that they
start. The stand-ins are checkout (clones the test's repository), setup-python (a virtual environment), and the artifact store
and GitHub Pages (directories). `act` does not support the queue length of a concurrency group or a job's `continue-on-error`,
so those are not tested.
"""

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from types import MappingProxyType

from meshkit_chaos.ci.pipelines.generator import PINS
from tests.support.paths import ROOT
from tests.support.preloaded.commands import program_path

STANDINS = Path(__file__).parent / "standins"


@dataclass(frozen=True)
class WorkflowResult:
    """The outcome of one workflow run: its exit code, its output, each job's result and the failed steps.

    The jobs of a matrix share one id, which counts as failed if any of them failed.
    """

    code: int
    said: str
    jobs: dict[str, str]
    failed_steps: tuple[str, ...]

    @classmethod
    def read(cls, code: int, output: str) -> WorkflowResult:
        """Parse the JSON log that `act` printed."""
        said: list[str] = []
        jobs: dict[str, str] = {}
        steps: list[str] = []
        for line in output.splitlines():
            try:
                record = json.loads(line)
            except ValueError:
                record = {"msg": line}
            said.append(str(record.get("msg", "")).rstrip("\n"))
            if (result := record.get("jobResult")) and jobs.get(record["jobID"]) != "failure":
                jobs[record["jobID"]] = result
            if record.get("stepResult") == "failure" and record.get("stage") == "Main" and len(record.get("stepID", [])) == 1:
                steps.append(record["step"])
        return cls(code, "\n".join(said), jobs, tuple(dict.fromkeys(steps)))


@dataclass
class ActRepository:
    """A repository with its artifacts, in a test's directory. ``fill`` writes its initial files."""

    folder: Path
    events: int = 0
    environment: dict[str, str] = field(default_factory=dict)
    fill: Callable[[Path], object] | None = None

    def __post_init__(self) -> None:
        (self.fill or copy_project)(self.repository)
        self.git("init", "--quiet", "--initial-branch=main")
        self.commit("as it is")

    @property
    def repository(self) -> Path:
        return self.folder / "repository"

    @property
    def artifacts(self) -> Path:
        """The directory with the artifacts of the last event."""
        return self.folder / f"artifacts-{self.events}"

    def git(self, *words: str) -> str:
        """Run git in the repository."""
        return git(self.repository, *words)

    def commit(self, message: str) -> str:
        self.git("add", "--all")
        self.git("commit", "--quiet", "--allow-empty", "--message", message)
        return self.git("rev-parse", "HEAD").strip()

    def act(self, event: str, workflow: str, *words: str, inputs: Mapping[str, str] = MappingProxyType({})) -> WorkflowResult:
        """Run one workflow for one event and wait for it to finish."""
        self.events += 1
        self.artifacts.mkdir()
        for path in self.repository.glob(".github/workflows/*.yml"):
            path.write_text(re.sub(r"^ +queue: max.*\n|, queue: max", "", path.read_text(), flags=re.MULTILINE))
        given = self.folder / f"event-{self.events}.json"
        given.write_text(json.dumps({"inputs": dict(inputs)}))
        environment = {
            "RUSTUP_HOME": os.environ.get("RUSTUP_HOME", str(Path.home() / ".rustup")),  # HOME is overridden below
            "STANDIN_ORIGIN": str(self.repository),
            "STANDIN_PYTHON": sys.executable,
            "STANDIN_ARTIFACTS": str(self.artifacts),
            # 0 turns isolation off, for this repository's own install commands: all build dependencies are installed.
            "PIP_NO_BUILD_ISOLATION": "1" if (self.repository / "chaos-constraints.txt").exists() else "0",
            "MESHKIT_CHAOS_STATE": str(self.folder / "state"),
            "MESHKIT_CHAOS_MACHINE": "ignored",  # matrix jobs run in parallel here
            "TMPDIR": str(self.temporary),
            "GITHUB_RUN_ID": str(self.events),
            "GITHUB_RUN_NUMBER": str(self.events),
            "TERM": "dumb",
            **self.environment,
        }
        done = subprocess.run(
            [
                str(Path(sys.executable).parent / "act"),
                event,
                "--workflows",
                f".github/workflows/{workflow}.yml",
                "--eventpath",
                str(given),
                "--platform",
                "ubuntu-24.04=-self-hosted",
                "--pull=false",
                "--no-skip-checkout",
                "--no-cache-server",
                "--json",
                "--action-offline-mode",
                f"--action-cache-path={self.folder / 'act'}",
                *(
                    f"--local-repository={pin.action}@{pin.commit}={STANDINS / pin.action.partition('/')[2]}"
                    for pin in PINS.values()
                ),
                *(f"--env={name}={value}" for name, value in environment.items()),
                "--secret=GITHUB_TOKEN=stand-in",
                *words,
            ],
            cwd=self.repository,
            env={**os.environ, "TMPDIR": str(self.temporary), "HOME": str(self.folder), **environment},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
        )
        return WorkflowResult.read(done.returncode, done.stdout)

    @property
    def temporary(self) -> Path:
        place = self.folder / "tmp"
        place.mkdir(exist_ok=True)
        return place


def install_option() -> str:
    """Return the option of ``pipelines init`` with which jobs get the tests' own ``meshkit-chaos``, without running pip."""
    return f'--install=echo {shlex.quote(str(program_path().parent))} >> "$GITHUB_PATH"'


def git(folder: Path, *words: str) -> str:
    """Run git with a fixed identity, ignoring the machine's configuration."""
    identity = {
        f"GIT_{who}_{what}": f"chaos{'@example.org' if what == 'EMAIL' else ''}"
        for who in ("AUTHOR", "COMMITTER")
        for what in ("NAME", "EMAIL")
    }
    done = subprocess.run(
        ["git", *words],
        cwd=folder,
        env={**os.environ, **identity, "GIT_CONFIG_GLOBAL": os.devnull, "GIT_CONFIG_SYSTEM": os.devnull},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    return done.stdout


def copy_project(to: Path) -> None:
    """Copy the project files that the jobs use from the working tree.

    The policy loses its schedule, because tests run at any hour, and accepts simulated runs, because some tests use them.
    Packages that hold only code are symlinked, so that jobs do not clone and compile them again. Tests must not write to them.
    """
    packages = [path.parent for path in ROOT.glob("src/meshkit_chaos/*/__init__.py")]
    linked = [package.relative_to(ROOT) for package in packages if not any(package.rglob("*.yaml"))]
    left_out = [f":!{folder}" for folder in ("tests", "docs", "bench", *linked)]
    listed = git(ROOT, "ls-files", "--cached", "--others", "--exclude-standard", "-z", "--", *left_out)
    for name in filter(None, listed.split("\0")):
        source = ROOT / name
        if source.is_file():
            target = to / name
            target.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy2(source, target)
    for package in linked:
        (to / package).symlink_to(ROOT / package)
    policy = to / "chaos-gate.yaml"
    policy.write_text(re.sub(r"^nightly:.*\n", "simulated: accepted\n", policy.read_text(), flags=re.MULTILINE))
