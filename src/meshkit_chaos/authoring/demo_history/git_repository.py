"""The git repository of ``demo --history``, whose main branch holds the policy, scenarios and overrides.

The gate only applies overrides that it reads from a branch, and the demo is no exception. Commits carry the dates of the
simulated nights. UsageError is raised if git is unavailable or fails.
"""

import os
from pathlib import Path
from typing import Final

from meshkit_chaos.authoring.demo_history.simulated_nights import OVERRIDE_NIGHT, fake_commit_hash
from meshkit_chaos.base.clock import format_iso
from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.base.git import GitUnavailable, call_git
from meshkit_chaos.gate.overrides.model import Overrides
from meshkit_chaos.gate.policy.model import Policy
from meshkit_chaos.gate.reading import read_overrides_at, read_policy

BRANCH: Final = "main"
OVERRIDES: Final = "chaos-overrides.yaml"
_DAY: Final = 24 * 3600 * 10**9
_GIT_TIMEOUT_S: Final = 60
_OVERRIDE_TEMPLATE: Final = """\
# Failures that people accepted. Each is for one build and ends by itself.
version: 1
overrides:
  - id: slower-rebalancing
    subject: {{commit: {commit}}}
    scenario: rebalanced-after-restart
    objective: converge-balanced
    accept: {{within: 10s}}
    reason: the new spreading is slower on purpose; its limit is under discussion
    ticket: MESH-214
    author: ann
    approver: bo
    created: {created}
    expires: {expires}
"""


class DemoRepository:
    """The demo's git repository. The gate reads its policy and overrides from the current state of ``main``."""

    def __init__(self, folder: Path, *, at: int) -> None:
        """Create a git repository in ``folder``, and commit its YAML files with the date ``at`` (wall-clock nanoseconds)."""
        self._folder = folder
        self._run_git("init", "--quiet", f"--initial-branch={BRANCH}", at=at)
        self._commit("What the mesh owes its users, and what a release needs", at=at)

    def load_policy(self) -> Policy:
        """Read the gate policy from the main branch."""
        return read_policy(self._folder / "chaos-gate.yaml", BRANCH)

    def load_overrides(self) -> Overrides:
        """Read the overrides from the main branch. The result is empty until an override has been committed."""
        exists = (self._folder / OVERRIDES).exists()
        return read_overrides_at(self._folder / OVERRIDES, BRANCH) if exists else Overrides()

    def commit_override(self, *, at: int) -> None:
        """Commit the demo's release gate override, which accepts the slower rebalancing of one build.

        ``at`` is the date of the commit, in wall-clock nanoseconds.
        """
        text = _OVERRIDE_TEMPLATE.format(
            commit=fake_commit_hash(OVERRIDE_NIGHT), created=format_iso(at)[:10], expires=format_iso(at + 14 * _DAY)[:10]
        )
        (self._folder / OVERRIDES).write_text(text, encoding="utf-8")
        self._commit("Accept the slower rebalancing of one build (MESH-214)", at=at)

    def _commit(self, message: str, *, at: int) -> None:
        """Commit all YAML files with the date ``at`` (wall-clock nanoseconds)."""
        self._run_git("add", "--", *sorted(path.name for path in self._folder.glob("*.yaml")), at=at)
        self._run_git("commit", "--quiet", "--no-verify", "--no-gpg-sign", "--message", message, at=at)

    def _run_git(self, *args: str, at: int) -> None:
        """Run git in the repository with a fixed identity, the date ``at`` and no user configuration. Raises UsageError."""
        when = f"{at // 10**9} +0000"
        identity = {"NAME": "demo", "EMAIL": "demo@localhost.invalid", "DATE": when}
        git_variables = {f"GIT_{role}_{what}": value for role in ("AUTHOR", "COMMITTER") for what, value in identity.items()}
        inherited = {name: value for name, value in os.environ.items() if not name.startswith("GIT_")}
        environment = {**inherited, **git_variables, "GIT_CONFIG_GLOBAL": os.devnull, "GIT_CONFIG_NOSYSTEM": "1"}
        try:
            result = call_git(args, directory=self._folder, timeout_s=_GIT_TIMEOUT_S, environment=environment)
        except GitUnavailable as error:
            raise UsageError(str(error), hint="install git: the gate reads overrides from a branch") from error
        if result.returncode != 0:
            stderr = result.stderr.decode("utf-8", "replace").strip()
            raise UsageError(f"git {args[0]} in {self._folder}: {stderr}", hint="choose a directory that you own with --out")
