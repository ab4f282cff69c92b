"""Detection of runs that tested a commit with another commit's scenario file, as the gate suggests for an older build."""

from __future__ import annotations

import hashlib
from pathlib import Path
from typing import Final

from meshkit_chaos.gate.commit_name_resolution import full_hash
from meshkit_chaos.git import git_output, read_committed_file
from meshkit_chaos.history.data_model import PastScenario

_MAX_VERSIONS: Final = 20


def find_restore_commands(result: PastScenario, file_digest: str) -> list[str]:
    """Return the commands that bring the scenario file with this SHA-256, and its scripts, into a result's checkout.

    The list is empty if the result's commit has that version of the file, or if git does not know it.
    """
    file, build = result.context.file, full_hash(result.subject.get("commit", ""), Path())

    def has_version(commit: str) -> bool:
        return hashlib.sha256(read_committed_file(Path(), commit, f"./{file}") or b"").hexdigest() == file_digest

    if not build or has_version(build):
        return []
    from meshkit_chaos.gate.git_scenario_loader import GitScenarios  # noqa: PLC0415  # start-up time
    from meshkit_chaos.gate.policy_data_model import Policy  # noqa: PLC0415  # start-up time
    from meshkit_chaos.gate.remedy_commands import restore_commands  # noqa: PLC0415  # start-up time

    # The newest commits come first, because the scripts may have changed after the scenario file did.
    log = ("log", "--format=%H", f"--max-count={_MAX_VERSIONS}", "--branches", "--remotes")
    commits = (commit for paths in ((), (f":(literal){file}",)) for commit in git_output(Path(), *log, "--", *paths).split())
    if (source := next(filter(has_version, commits), None)) is None:
        return []
    in_git = GitScenarios(Policy(path="", digest="", requirements=()), source, commit=build)
    defined = in_git.files("").find(result.scenario, file=file)
    if defined is not None and result.context.environment:
        defined = in_git.with_env_option(defined, result.context.environment)
    return restore_commands(defined)
