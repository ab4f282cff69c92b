"""Runs checks against member pods, and user-defined commands for those pods, from this machine."""

from __future__ import annotations

from pathlib import Path

from meshkit_chaos.environments import permission
from meshkit_chaos.environments.allowed_commands import Runner
from meshkit_chaos.environments.checks import command_result, run_secretly
from meshkit_chaos.environments.commands import Ended, Ledger
from meshkit_chaos.environments.kinds.kubernetes.levers.scope import MeshScope
from meshkit_chaos.environments.kinds.kubernetes.reaching import API_SERVER, Knocking, PodReach, pod_client
from meshkit_chaos.environments.secrets import Secrets
from meshkit_chaos.environments.state import EnvironmentState
from meshkit_chaos.errors import CannotRun, EnvironmentProblem
from meshkit_chaos.network.stopwatch import through_relay
from meshkit_chaos.slo import Check, CheckResult, CommandCheck, Duration, TcpCheck


class PodAsking:
    """Runs checks and local commands for members that are pods. ``may_run`` holds the commands that the user allowed."""

    def __init__(self, state: EnvironmentState, scope: MeshScope, *, secrets: Secrets, folder: Path) -> None:
        self._document, self._pods, self._secrets, self._folder = state.description.path, scope.pods, secrets, folder
        self._specs = {spec.name: spec for spec in state.members}
        hosts = {spec.values["member.host"]: spec.name for spec in state.members}
        self.reach = PodReach(scope.api.connection, scope.mesh, pods=scope.pods, hosts=hosts)
        self.client = pod_client(self.reach, state.description.tls, Path(self._document).parent)
        self.may_run = permission.NOTHING

    async def check(self, member: str, check: Check, timeout: Duration) -> CheckResult:  # noqa: ASYNC109  # part of the check
        """Run an HTTP, TCP or command check against a member's pod."""
        if isinstance(check, CommandCheck):
            if any("${member.pod}" in word for word in check.argv):  # the path that `kubectl exec` takes
                through_relay(API_SERVER, self._pods.workload)
            try:
                ended = await self._run(member, check.argv, what=f"the check {check.argv[0]!r} of {member}", within=timeout)
            except (EnvironmentProblem, CannotRun) as error:
                return CheckResult(False, error.message)
            return command_result(check.argv[0], ended.status, ended.tail)
        return await run_secretly(
            check,
            values=self._values(member),
            secrets=self._secrets,
            may_run=permission.NOTHING,
            client=self.client,
            timeout=timeout,
            reach=Knocking(self.reach, timeout) if isinstance(check, TcpCheck) and check.expect is None else self.reach,
        )

    async def operate(self, member: str, argv: tuple[str, ...], *, what: str, within: Duration, undoes: bool) -> Ended:
        """Run a user-defined command for a member on this machine, after refreshing the list of pods."""
        await self._pods.look()
        return await self._run(member, argv, what=what, within=within, ledger=Ledger(folder=self._folder, must=not undoes))

    async def _run(
        self, member: str, argv: tuple[str, ...], *, what: str, within: Duration, ledger: Ledger | None = None
    ) -> Ended:
        """Run a local command with a member's template values and environment variables."""
        runner = Runner.beside(self._document, secrets=self._secrets, may_run=self.may_run)
        env = {name: self._secrets.reveal(text) for name, text in self._specs[member].env.items()}
        return await runner.run(argv, what=what, values=self._values(member), env=env, within=within, ledger=ledger)

    def _values(self, member: str) -> dict[str, str]:
        pod = self._pods.last.get(member)
        return {**self._specs[member].values, "member.pod": pod.name if pod is not None else member}

    async def close(self) -> None:
        await self.client.aclose()
        await self.reach.close()
