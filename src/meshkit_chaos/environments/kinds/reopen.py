"""Open an environment of any kind from its state directory, for runs, the watchdog and ``recover``."""

from pathlib import Path

from meshkit_chaos.environments.kinds.driver import StandingEnvironment, load_driver
from meshkit_chaos.environments.secrets.resolution import load_credentials
from meshkit_chaos.environments.state import load_owned_state


def open_environment(folder: Path) -> StandingEnvironment | None:
    """Open the environment whose state is in ``folder``, or return None if none was deployed or attached there.

    Raises EnvironmentProblem if the state belongs to another user or is damaged.
    """
    state = load_owned_state(folder)
    if state is None:
        return None
    environment = load_driver(state.description).open(state, folder)
    load_credentials(folder, environment.secrets.redactor)
    return environment
