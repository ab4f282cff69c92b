"""Open the environment that a request names, hold its lease, and check what the operator allows there."""

import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from meshkit_chaos.base.errors import CannotRun, DocumentError, UsageError
from meshkit_chaos.base.logs import logger
from meshkit_chaos.environments.registry import environment_folder, list_environment_ids
from meshkit_chaos.environments.templates import merged_vars
from meshkit_chaos.history.opening import HISTORY_VARIABLE
from meshkit_chaos.plan.permissions import require_cordon_permission
from meshkit_chaos.run.builds.native import pin_built_binaries, validate_built_option
from meshkit_chaos.run.request import Locking, Permissions, TargetOptions
from meshkit_chaos.run.rollback.watchdog_client import FollowUpCommand
from meshkit_chaos.run.targets.lease import HeldLease, hold_lease
from meshkit_chaos.run.targets.per_run import DeployedRunTarget, RunObservers, RunTarget, SimulatedRunTarget
from meshkit_chaos.run.targets.persistent import PersistentRunTarget, attach_environment
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.registry import is_deployed, is_virtual
from meshkit_chaos.scenario.input_files import load_scenarios_and_environment, load_scenarios_for
from meshkit_chaos.scenario.model import Scenario, ScenarioFile, ScenarioFilter


def open_run_target(
    options: TargetOptions, observers: RunObservers, is_selected: ScenarioFilter | None = None
) -> tuple[RunTarget, ScenarioFile]:
    """Load the scenario file, and open the environment that its scenarios run in. The caller must close the target."""
    file, environment, variables, built = options.file, options.environment, options.variables, options.built
    allow, wait = options.allow, options.locking.wait
    if environment is not None and not Path(environment).is_file() and not {os.sep, "."} & set(environment):
        if not environment_folder(environment).exists():
            hint = (
                "pass an environment file, or start one with `meshkit-chaos env up FILE`; running environments: "
                f"{', '.join(list_environment_ids()) or 'none'}"
            )
            raise UsageError(f"environment '{environment}' not found", hint=hint)
        if built is not None:
            hint = f"pass --built to the `env up` command that starts {environment}"
            raise UsageError("--built cannot change the binaries of an environment that is already running", hint=hint)
        run_target = PersistentRunTarget(
            environment, observers, wait=wait, allow_writes=allow.writes, allow_load=allow.load, allow_upgrade=allow.upgrade
        )
        try:
            require_same_variables(environment, run_target.description, variables)
            return run_target, load_scenarios_for(file, run_target.description, is_selected)
        except DocumentError, UsageError:
            run_target.close()
            raise
    scenarios, description, _ = load_scenarios_and_environment(file, Path(environment) if environment else None, is_selected)
    validate_built_option(description, built)
    if is_virtual(description):
        return SimulatedRunTarget(description, variables, observers), scenarios
    if not is_deployed(description):
        state = attach_environment(description, variables, allow_commands=allow.commands, wait=wait)
        return PersistentRunTarget(
            state.id, observers, wait=wait, allow_writes=allow.writes, allow_load=allow.load, allow_upgrade=allow.upgrade
        ), scenarios
    build_error = None
    try:
        description = pin_built_binaries(description, built)
    except CannotRun as error:  # recorded as the result of every scenario, so that the reports show it
        build_error = error
    return DeployedRunTarget(description, variables, observers, deploy_error=build_error), scenarios


def require_same_variables(environment_id: str, description: EnvironmentDescription, variables: dict[str, str]) -> None:
    """Raise UsageError if a variable differs from the value with which a running environment was started."""
    for name, value in merged_vars(description, variables).items():
        if value != description.vars[name]:
            raise UsageError(
                f"the variable {name} cannot be changed, because the environment {environment_id} is already running",
                hint=f"set {name} when you start the environment, or pass the environment's file instead of its id",
            )


@contextmanager
def hold_environment_lease(run_target: RunTarget, locking: Locking) -> Iterator[HeldLease | None]:
    """Hold the lease (the lock that machines share) on an environment inside the block. Yield None if it needs none.

    On exit, the lease records whether the environment was left broken. Raises EnvironmentBusy or EnvironmentDirty if the lease
    is unavailable, and UsageError if the requested lease differs from the one that the environment requires.
    """
    history, name, required = locking.history, locking.lease, run_target.description.lease
    if name is not None and required and name != required:
        raise UsageError(
            f"environment {run_target.description.name} requires the lease {required}, but --lease is {name}",
            hint="remove --lease",
        )
    if not (name or required):
        yield None
        return
    if not history.startswith("postgresql"):
        logger.warning(
            f"the lease {name or required} is stored in {history}; only jobs that use the same history will wait for this run"
        )
    with hold_lease(history, name or required, wait=locking.wait) as lease:
        if isinstance(run_target, PersistentRunTarget):
            run_target.set_lease_release_command(
                FollowUpCommand(words=lease.build_release_command(), env={HISTORY_VARIABLE: history})
            )
        try:
            yield lease
        finally:
            lease.dirty = run_target.describe_dirty_state() if isinstance(run_target, PersistentRunTarget) else ""


def permit_scenarios(target: RunTarget, scenarios: Sequence[Scenario], allow: Permissions) -> None:
    """Raise CannotRun if the scenarios cordon nodes or run commands without the operator's permission."""
    require_cordon_permission(scenarios, allowed=allow.cordon)
    target.authorize_commands(scenarios, allow=allow.commands)
