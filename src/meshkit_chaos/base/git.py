"""Run git. Every git command of the package goes through ``call_git``."""

import os
import re
import shlex
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from pathlib import Path

from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.base.logs import logger
from meshkit_chaos.base.redaction.credentials import without_password

_Query = tuple[Path, tuple[str, ...], bytes]
_answers: ContextVar[dict[_Query, subprocess.CompletedProcess[bytes]]] = ContextVar("git_answers")


class GitUnavailable(Exception):
    """Git is not installed, cannot be started, or did not finish in time."""


def call_git(
    arguments: Sequence[str],
    *,
    directory: Path = Path(),
    timeout_s: float = 30,
    environment: Mapping[str, str] | None = None,
    stdin: bytes = b"",
) -> subprocess.CompletedProcess[bytes]:
    """Run git in ``directory``, in English and without prompts. The caller checks the exit code. Raises GitUnavailable.

    ``environment`` replaces the inherited environment variables.
    """
    command = ["git", "-C", str(directory), *arguments]
    variables = {**(os.environ if environment is None else environment), "LC_ALL": "C", "GIT_TERMINAL_PROMPT": "0"}
    logger.debug(shlex.join(map(without_password, command)))
    try:
        return subprocess.run(command, env=variables, input=stdin, capture_output=True, timeout=timeout_s, check=False)
    except FileNotFoundError as error:
        raise GitUnavailable("git is not installed") from error
    except OSError as error:
        raise GitUnavailable(f"git cannot be run: {error.strerror}") from error
    except subprocess.TimeoutExpired as error:
        raise GitUnavailable(f"git took longer than {timeout_s:g} s in {directory}") from error


def config_in_variables(variables: Mapping[str, str]) -> list[tuple[str, str]]:
    """Return the git settings that GIT_CONFIG_COUNT and its numbered environment variables hold."""
    count = variables.get("GIT_CONFIG_COUNT", "")
    return [
        (variables.get(f"GIT_CONFIG_KEY_{index}", ""), variables.get(f"GIT_CONFIG_VALUE_{index}", ""))
        for index in range(int(count) if count.isdecimal() else 0)
    ]


def config_variables(settings: Sequence[tuple[str, str]]) -> dict[str, str]:
    """Return the environment variables that pass settings to git, which keeps them out of command lines and files."""
    variables = {"GIT_CONFIG_COUNT": str(len(settings))}
    for index, (key, value) in enumerate(settings):
        variables |= {f"GIT_CONFIG_KEY_{index}": key, f"GIT_CONFIG_VALUE_{index}": value}
    return variables


def safe_directory_hint(stderr: str) -> str:
    """Return a hint with the ``safe.directory`` command if git rejected a repository because of its owner.

    This is common in CI containers. For any other git error output, return an empty string.
    """
    found = re.search(r"git config --global --add safe\.directory (?:'[^']*'|[^\s;]+)", stderr)
    return f"the checkout belongs to another user: trust it with `{found[0]}`" if found else ""


def git_output(folder: Path, *arguments: str) -> str:
    """Run git and return its output, or an empty string if it fails or is not installed."""
    try:
        process = run_git(folder, *arguments)
    except UsageError:
        return ""
    return process.stdout.decode("utf-8", "replace").strip() if process.returncode == 0 else ""


def directory_in_repository(folder: Path) -> str:
    """Return a directory's path from the root of its git repository, such as ".". Empty outside a repository."""
    inside, _, prefix = git_output(folder, "rev-parse", "--is-inside-work-tree", "--show-prefix").partition("\n")
    return os.path.normpath(prefix) if inside == "true" else ""


def is_shallow(folder: Path) -> bool:
    return git_output(folder, "rev-parse", "--is-shallow-repository") == "true"


def find_origin_default(folder: Path) -> str:
    """Return the default branch of the remote ``origin``, as in ``origin/main``, or "" if there is none.

    Only a clone records that branch. In a repository that was pushed instead, the usual names stand in.
    """
    names = [f"refs/remotes/origin/{name}" for name in ("HEAD", "main", "master")]
    rows = git_output(folder, "for-each-ref", "--format=%(refname) %(symref)", *names).splitlines()
    return next((row.split()[-1].removeprefix("refs/remotes/") for row in rows if row.split()[0] in names), "")


def update_tracking_refs(folder: Path, refs: Sequence[str | None]) -> str:
    """Fetch the branches that remote-tracking refs follow, and leave other refs alone. Return why that failed, or else "".

    None stands for the default branch of ``origin``, which a clone of a single branch may lack.
    """
    query = ("rev-parse", "--symbolic-full-name", "--verify", "--end-of-options")
    names = {git_output(folder, *query, ref) for ref in refs if ref}
    if None in refs and git_output(folder, "config", "--get", "remote.origin.url"):
        if not (default := find_origin_default(folder)):
            if (head := run_git(folder, "ls-remote", "--symref", "origin", "HEAD")).returncode:
                return "the default branch of origin cannot be determined"
            if found := re.match(r"ref: refs/heads/(\S+)", os.fsdecode(head.stdout)):
                default = f"origin/{found[1]}"
                run_git(folder, "symbolic-ref", "refs/remotes/origin/HEAD", f"refs/remotes/{default}")
        names |= {f"refs/remotes/{default}"} if default else set()
    for name in sorted(name for name in names if name.startswith("refs/remotes/")):
        remote, _, branch = name.removeprefix("refs/remotes/").partition("/")
        if run_git(folder, "fetch", "--quiet", "--no-tags", "--", remote, f"+refs/heads/{branch}:{name}").returncode:
            return f"{remote}/{branch} cannot be fetched, so it may be out of date"
    return ""


@contextmanager
def cached_git_queries() -> Iterator[None]:
    """Make ``run_git`` run each distinct command once. The block must change neither a repository nor the working directory."""
    token = _answers.set(_answers.get({}))
    try:
        yield
    finally:
        _answers.reset(token)


def run_git(folder: Path, *arguments: str, stdin: bytes = b"") -> subprocess.CompletedProcess[bytes]:
    """Run a git command in a directory. Raises UsageError if git cannot be started or times out."""
    answers, query = _answers.get({}), (folder, arguments, stdin)
    try:
        if query not in answers:
            answers[query] = call_git(arguments, directory=folder, stdin=stdin)
    except GitUnavailable as error:
        raise UsageError(str(error), hint="install git, or omit --policy-ref and --overrides-ref") from error
    return answers[query]


def read_committed_file(folder: Path, commit: str, path: str) -> bytes | None:
    """Return a file's content at a commit, or None if it has no such file. Symbolic links within the commit are followed.

    ``path`` is relative to the repository's root, or to ``folder`` if it starts with ``./``.
    """
    header, _, content = run_git(
        folder, "cat-file", "--batch=%(objecttype)", "--follow-symlinks", stdin=os.fsencode(f"{commit}:{path}\n")
    ).stdout.partition(b"\n")
    return content.removesuffix(b"\n") if header == b"blob" else None
