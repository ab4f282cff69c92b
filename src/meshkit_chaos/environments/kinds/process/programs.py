"""Check that an environment's programs can be started. ``plan`` and every deployment share this check.

A path that depends on the deployment, such as one in a member's directory, is checked when the member starts.
"""

import os
import shutil
import tempfile
from collections.abc import Mapping
from pathlib import Path

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.kinds.process.clocks.compatibility import require_working_allocator, resolve_program
from meshkit_chaos.environments.kinds.process.clocks.libfaketime import find_library
from meshkit_chaos.environments.kinds.process.executables import require_startable
from meshkit_chaos.environments.kinds.process.specs import find_binary, find_program
from meshkit_chaos.environments.kinds.process.users import (
    account_to_switch_to,
    require_reachable_files,
    require_usable_accounts,
)
from meshkit_chaos.environments.templates import environment_values, render, with_variables
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.templates import template_references
from meshkit_chaos.slo import CommandCheck


def require_programs(description: EnvironmentDescription, overrides: Mapping[str, str] | None = None, data: str = "") -> None:
    """Raise EnvironmentProblem if a program cannot be started, and CannotRun if its user is unusable."""
    description = with_variables(description, overrides or {})
    values = environment_values(description, {})
    known = [program for program in description.all_programs if _render_early(program.command[0], values)]
    for program in known:  # programs first: a missing server also lacks its user
        find_program(program.command[0], description, values)
    users = {program.name: _render_early(program.user, values) or "" for program in description.all_programs}
    require_usable_accounts(users.values(), data=Path(data or f"{tempfile.gettempdir()}/data"))
    starts = dict.fromkeys((program.command[0], users[program.name], program.env.get("PATH")) for program in known)
    for word, user, own_path in starts:
        account = account_to_switch_to(user)
        path = os.environ.get("PATH", os.defpath) if own_path is None else _render_early(own_path, values)
        require_startable(Path(find_program(word, description, values, account)), account=account, path=path)
    for program in description.all_programs:
        if account := account_to_switch_to(users[program.name]):
            require_reachable_files(account, filter(None, (_render_early(word, values) for word in program.command[1:])))
    if description.clock and find_library():
        # A preloaded library may replace the allocator.
        for command in dict.fromkeys(member.command[:1] for member in description.members if "LD_PRELOAD" not in member.env):
            if file := resolve_program(command, description):
                require_working_allocator(file)
    for program in description.all_programs:
        ready = description.readiness_check_of(program.name)
        if ready and isinstance(ready.check, CommandCheck) and (name := _render_early(ready.check.argv[0], values)):
            _require_readiness_program(name, Path(values["environment.dir"]))


def _require_readiness_program(name: str, folder: Path) -> None:
    """A check's command runs as this user, in the current directory or in the environment file's ``folder``."""
    found = shutil.which(name) or (os.sep in name and find_binary(name if Path(name).is_file() else str(folder / name)))
    if not found:
        raise EnvironmentProblem(f"there is no executable {name!r} for `ready`", hint="install it, or give its full path")
    require_startable(Path(found), path=os.environ.get("PATH"))


def _render_early(text: str, values: Mapping[str, str]) -> str | None:
    """Fill in a template, or return None if it depends on the deployment."""
    return render(text, values) if values.keys() >= set(template_references(text)) else None
