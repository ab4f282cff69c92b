"""Runs CLI commands in the test process, and captures the exit code, stdout and stderr."""

import json
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from meshkit_chaos.cli import app
from tests.support.run.virtual_runs import ENVIRONMENT, capture_output, scenario_file_text


@dataclass(frozen=True)
class CommandOutcome:
    """The exit code, stdout and stderr of a command."""

    code: int
    out: str
    err: str

    @property
    def data(self) -> Any:
        return json.loads(self.out)


def command(*arguments: object) -> CommandOutcome:
    """Run one command line."""
    with capture_output() as (out, err):
        code = app.run([str(argument) for argument in arguments])
    return CommandOutcome(code, out(), err())


def write_scenario_files(folder: Path, text: str | None = None, *, environment: str = ENVIRONMENT) -> Path:
    """Write a scenario file and its environment file to ``folder``, and return the path of the scenario file."""
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "lab.yaml").write_text(environment, encoding="utf-8")
    file = folder / "chaos-scenarios.yaml"
    file.write_text(scenario_file_text() if text is None else text, encoding="utf-8")
    return file


def sample_sparsely() -> None:
    """Make the simulated starter files in the working directory sample every 400 ms, which more than halves a run's cost."""
    for name, usual in (("chaos-scenarios.yaml", "every: 100ms"), ("simulated-mesh.yaml", "every: 200ms")):
        text = Path(name).read_text(encoding="utf-8")
        assert usual in text
        Path(name).write_text(text.replace(usual, "every: 400ms"), encoding="utf-8")
