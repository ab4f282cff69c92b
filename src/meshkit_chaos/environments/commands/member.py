"""Run user-configured commands for a member, if they were allowed.

Secrets are filled into the arguments and redacted from the output.
"""

import asyncio
import os
from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from meshkit_chaos.base.errors import CannotRun, EnvironmentProblem
from meshkit_chaos.environments.commands.allowlist import Allowlist
from meshkit_chaos.environments.commands.processes import MARKER_VARIABLE
from meshkit_chaos.environments.commands.subprocess import CommandResult, Ledger, run_command
from meshkit_chaos.environments.network.vantage_point import HOST_LOCATION, NetworkLocation
from meshkit_chaos.environments.secrets.resolution import Secrets
from meshkit_chaos.environments.state import MemberSpec
from meshkit_chaos.environments.templates import render
from meshkit_chaos.slo import Duration


@dataclass(frozen=True, slots=True, kw_only=True)
class CommandRunner:
    """A runner for user-configured commands that enforces the allowlist and redacts secrets.

    ``folder`` is the working directory of the commands, and the base of relative program paths.
    """

    secrets: Secrets
    may_run: Allowlist
    folder: Path
    reach: NetworkLocation = HOST_LOCATION

    @classmethod
    def beside(
        cls, path: str, *, secrets: Secrets, may_run: Allowlist, reach: NetworkLocation = HOST_LOCATION
    ) -> CommandRunner:
        """Create a runner for the commands of the YAML file at ``path``. They run in the directory of that file."""
        return cls(secrets=secrets, may_run=may_run, folder=Path(path).parent, reach=reach)

    async def run_for_member(
        self, argv: tuple[str, ...], *, what: str, spec: MemberSpec, marker: str, within: Duration, ledger: Ledger
    ) -> CommandResult:
        """Run a user-configured command for one member, with this process's environment variables plus ``marker``.

        ``marker`` is the unique id that tags all processes of the test environment. It ensures that teardown kills the command
        along with the members if nothing else can stop it.
        """
        env = {**os.environ, MARKER_VARIABLE: marker}
        return await self.run(argv, what=what, values=spec.values, env=env, within=within, ledger=ledger)

    async def run(
        self,
        argv: tuple[str, ...],
        *,
        what: str,
        values: Mapping[str, str],
        env: Mapping[str, str],
        within: Duration,
        ledger: Ledger | None = None,
    ) -> CommandResult:
        """Fill in a command's templates and secrets, run it, and redact secrets from its output and errors.

        Raises CannotRun if the command was not allowed, and EnvironmentProblem if it cannot be run or times out.
        """
        if argv not in self.may_run:
            raise CannotRun(f"{what} was not allowed: {list(argv)}", hint="allow it with --allow-commands")
        redact = self.secrets.redactor.text
        try:
            result = await run_command(
                tuple(self.secrets.reveal(render(text, values)) for text in argv),
                what=what,
                env=env,
                folder=self.folder,
                within=within,
                ledger=ledger,
                reach=self.reach,
            )
        except EnvironmentProblem as error:
            raise EnvironmentProblem(redact(error.message), hint=redact(error.hint)) from None
        except asyncio.CancelledError as error:
            error.__notes__ = [redact(note) for note in getattr(error, "__notes__", ())]
            raise
        return replace(result, first_line=self.secrets.redactor.declared.text(result.first_line), tail=redact(result.tail))
