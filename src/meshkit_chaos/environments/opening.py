"""Open the environment whose state lies in a folder, of whatever kind it is: for runs on it, the watchdog and ``recover``."""

from __future__ import annotations

from pathlib import Path

from meshkit_chaos.environments.kinds.driver import StandingEnvironment, driver_of
from meshkit_chaos.environments.state import owned_state


def open_environment(folder: Path) -> StandingEnvironment | None:
    """None if none was ever deployed or attached there. Raises EnvironmentProblem for what is not ours or not whole."""
    state = owned_state(folder)
    return None if state is None else driver_of(state.description).open(state, folder)
