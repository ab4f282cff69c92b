"""The git repository of ``demo --history``, whose main branch holds the policy, scenarios and overrides.

The gate only applies overrides that it reads from a branch, and the demo is no exception. Commits carry the dates of the
simulated nights. UsageError is raised if git is unavailable or fails.
"""

from __future__ import annotations

import os
from pathlib import Path
from typing import TYPE_CHECKING, Final

from meshkit_chaos.clock import iso
from meshkit_chaos.demo_history.simulated_nights import ACCEPTED, commit
from meshkit_chaos.errors import UsageError
from meshkit_chaos.gate.input_files import read_file, read_policy
from meshkit_chaos.git import GitUnavailable, call_git

if TYPE_CHECKING:
    from meshkit_chaos.gate.overrides import Overrides
    from meshkit_chaos.gate.policy import Policy

BRANCH: Final = "main"
OVERRIDES: Final = "chaos-overrides.yaml"
_DAY: Final = 24 * 3600 * 10**9
_SECONDS: Final = 60
_OVERRIDE: Final = """\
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


class Repository:
    """The demo's git repository. The gate reads its policy and overrides from the current state of ``main``."""

    def __init__(self, folder: Path, *, at: int) -> None:
        """Create a git repository in ``folder``, and commit its YAML files with the date ``at`` (wall-clock nanoseconds)."""
        self._folder = folder
        self._git("init", "--quiet", f"--initial-branch={BRANCH}", at=at)
        self._commit("What the mesh owes its users, and what a release needs", at=at)

    def policy(self) -> Policy:
        """Read the gate policy from the main branch."""
        return read_policy(self._folder / "chaos-gate.yaml", BRANCH)

    def overrides(self) -> Overrides:
        """Read the overrides from the main branch. The result is empty until an override has been committed."""
        from meshkit_chaos.gate.overrides import Overrides  # noqa: PLC0415  # start-up time

        there = (self._folder / OVERRIDES).exists()
        return read_file(self._folder / OVERRIDES, BRANCH) if there else Overrides()

    def accept(self, *, at: int) -> None:
        """Commit an override, dated ``at`` (wall-clock nanoseconds), that accepts the slower rebalancing of one build."""
        text = _OVERRIDE.format(commit=commit(ACCEPTED), created=iso(at)[:10], expires=iso(at + 14 * _DAY)[:10])
        (self._folder / OVERRIDES).write_text(text, encoding="utf-8")
        self._commit("Accept the slower rebalancing of one build (MESH-214)", at=at)

    def _commit(self, message: str, *, at: int) -> None:
        """Commit all YAML files with the date ``at`` (wall-clock nanoseconds)."""
        self._git("add", "--", *sorted(path.name for path in self._folder.glob("*.yaml")), at=at)
        self._git("commit", "--quiet", "--no-verify", "--no-gpg-sign", "--message", message, at=at)

    def _git(self, *words: str, at: int) -> None:
        """Run git in the repository with a fixed identity, the date ``at`` and no user configuration. Raises UsageError."""
        when = f"{at // 10**9} +0000"
        who = {"NAME": "demo", "EMAIL": "demo@localhost.invalid", "DATE": when}
        named = {f"GIT_{role}_{what}": value for role in ("AUTHOR", "COMMITTER") for what, value in who.items()}
        outside = {name: value for name, value in os.environ.items() if not name.startswith("GIT_")}
        environment = {**outside, **named, "GIT_CONFIG_GLOBAL": os.devnull, "GIT_CONFIG_NOSYSTEM": "1"}
        try:
            done = call_git(words, directory=self._folder, timeout_s=_SECONDS, environment=environment)
        except GitUnavailable as error:
            raise UsageError(str(error), hint="install git: the gate reads overrides from a branch") from error
        if done.returncode != 0:
            said = done.stderr.decode("utf-8", "replace").strip()
            raise UsageError(f"git {words[0]} in {self._folder}: {said}", hint="choose a directory that you own with --out")
