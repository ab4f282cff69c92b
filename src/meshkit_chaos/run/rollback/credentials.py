"""Gets back the credentials that a record masks, for commands that act on a recorded run."""

from collections.abc import Mapping
from pathlib import Path

from msgspec import structs

from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.base.redaction.settings import has_masks, unmask
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.input_files import load_environment_if_valid, load_scenarios_for
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.verdict.invocation_log import LOG, InvocationStarted, read_invocation_log


def restore_variables(recorded: EnvironmentDescription, given: Mapping[str, str]) -> dict[str, str]:
    """Return a run's ``--var`` values, updated with ``given``. Raises CannotRun if a masked one is not given again."""
    variables = {name: recorded.vars[name] for name in recorded.given} | dict(given)
    if masked := [name for name, value in variables.items() if has_masks(value)]:
        options = " ".join(f"--var {name}=VALUE" for name in masked)
        raise CannotRun(f"the record does not contain the value of {', '.join(masked)}", hint=f"add {options}")
    return variables


def restore_environment(recorded: EnvironmentDescription, given: Mapping[str, str]) -> EnvironmentDescription:
    """Return a recorded environment with the credentials from its file and from ``given``. Raises CannotRun."""
    if not has_masks(recorded):
        return recorded
    restored = unmask(recorded, load_environment_if_valid(Path(recorded.path)))
    restored = structs.replace(restored, vars=restored.vars | restore_variables(recorded, given))
    if has_masks(restored):
        raise CannotRun(
            f"the record does not contain the credentials of environment {recorded.name}, and {recorded.path} is missing or "
            "has changed",
            hint="pass the current environment file with --env FILE",
        )
    return restored


def restore_scenario(recorded: Scenario, run: Path) -> Scenario:
    """Return the scenario of the run in the directory ``run`` with the credentials from its file. Raises CannotRun."""
    if not has_masks(recorded):
        return recorded
    logs = (read_invocation_log(folder) for folder in run.absolute().parents[2:3] if (folder / LOG).is_file())
    file = next((Path(line.file) for log in logs for line in log if isinstance(line, InvocationStarted)), Path())
    scenarios = load_scenarios_for(file, None).scenarios if file.is_file() else ()
    restored = unmask(recorded, next((scenario for scenario in scenarios if scenario.id == recorded.id), None))
    if has_masks(restored):
        raise CannotRun(
            f"the record does not contain the credentials of scenario {recorded.id}, and its file is missing or has changed",
            hint="change to the directory in which the run was started, or run the scenario again",
        )
    return restored
