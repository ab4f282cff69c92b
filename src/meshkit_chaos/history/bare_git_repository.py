"""Git commands in a private bare repository, with the authentication settings of the user's repository.

Raises HistoryProblem if git is missing, times out or fails. The message quotes git, with passwords removed.
"""

from __future__ import annotations

import io
import os
import subprocess
import tempfile
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from meshkit_chaos.errors import HistoryProblem
from meshkit_chaos.git import (
    GitUnavailable,
    call_git,
    config_in_variables,
    config_variables,
    safe_directory_hint,
)
from meshkit_chaos.history.outage_retry import HistoryAway, one_timeout
from meshkit_chaos.redaction.credentials import without_password

AUTHOR_EMAIL: Final = "meshkit-chaos@users.noreply.invalid"
_TIMEOUT_S: Final = 600
_FIRST_ANSWER_S: Final = 60
"""The timeout of ``ls-remote``, with which every transfer begins."""
_AUTHENTICATION: Final = r"^(http\.|credential\.|url\.|core\.sshcommand$)"
_INHERITED: Final = ("GIT_SSH", "GIT_SSL_", "GIT_ASKPASS", "GIT_CONFIG_", "GIT_PROXY_", "GIT_HTTP_")
"""Prefixes of the variables with which CI jobs give git its credentials, certificates and proxy."""


class BareRepository:
    """A newly created bare git repository in which commands can be run. ``where`` names the remote in error messages."""

    def __init__(self, folder: Path, *, where: str) -> None:
        self._folder = folder
        self._where = where
        settings, self._unread = _read_auth_settings()
        self._environment = _git_environment(settings)
        folder.mkdir(parents=True, exist_ok=True)
        self.run("init", "--quiet", "--bare", str(folder))

    def run(self, *arguments: str, data: bytes = b"", action: str = "used") -> bytes:
        """Run a git command and return its output.

        Raises HistoryProblem on failure. ``action`` completes the message "cannot be …".
        """
        process = self._run_process(*arguments, data=data)
        if process.returncode != 0:
            raise self.problem(action, _error_message(process))
        return process.stdout

    def run_for_text(self, *arguments: str, data: bytes = b"") -> str:
        """Run a git command and return its output as stripped text, such as an object id."""
        return self.run(*arguments, data=data).decode().strip()

    def try_run(self, *arguments: str, data: bytes = b"") -> str:
        """Run a git command and return its error message, or an empty string if it succeeded."""
        process = self._run_process(*arguments, data=data)
        return "" if process.returncode == 0 else _error_message(process)

    def object_sizes(self) -> dict[str, int]:
        """Return the size of each local object by id. Unlike a query for one object, this never starts a download."""
        lines = self.run_for_text("cat-file", "--batch-all-objects", "--batch-check=%(objectname) %(objectsize)").splitlines()
        return {name: int(size) for name, size in map(str.split, lines)}

    def read_blobs(self, blobs: Iterable[str]) -> dict[str, bytes]:
        """Return the contents of local blobs by id."""
        request = "".join(f"{blob}\n" for blob in blobs).encode()
        output, found = io.BytesIO(self.run("cat-file", "--batch", data=request, action="read")), {}
        while header := output.readline().decode():
            blob, _, size = header.split()
            found[blob] = output.read(int(size))
            output.readline()
        return found

    def write_blobs(self, contents: Iterable[bytes]) -> list[str]:
        """Store blobs, and return their ids in order."""
        with tempfile.TemporaryDirectory(dir=self._folder) as folder:
            paths = []
            for number, data in enumerate(contents):
                Path(folder, str(number)).write_bytes(data)
                paths.append(f"{Path(folder).name}/{number}\n")
            return self.run_for_text("hash-object", "-w", "--no-filters", "--stdin-paths", data="".join(paths).encode()).split()

    def _run_process(self, *arguments: str, data: bytes = b"") -> subprocess.CompletedProcess[bytes]:
        """Run git without checking its exit code. Raises HistoryProblem if git is missing or times out."""
        timeout = _FIRST_ANSWER_S if arguments[0] == "ls-remote" else _TIMEOUT_S
        with one_timeout(self._where):
            try:
                return call_git(arguments, directory=self._folder, timeout_s=timeout, environment=self._environment, stdin=data)
            except GitUnavailable as error:
                if isinstance(error.__cause__, subprocess.TimeoutExpired):
                    problem = f"{self._where} cannot be used: git {arguments[0]} took longer than {timeout} s"
                    raise HistoryAway(problem, hint="check the URL, and that the server is running") from error
                raise HistoryProblem(str(error), hint="install it, or use a directory or s3:// instead") from error

    def problem(self, action: str, message: str) -> HistoryProblem:
        """Build the HistoryProblem for a failed git command. ``action`` completes the message "cannot be …".

        If the checkout's authentication settings could not be read, the message includes why.
        """
        usual = "check the URL, the job's permissions (contents: write), and that the branch is not protected"
        auth_detail = f"; and in this checkout: {self._unread}" if self._unread else ""
        return HistoryProblem(
            f"{self._where} cannot be {action}: {message}{auth_detail}",
            hint=safe_directory_hint(f"{message} {self._unread}") or usual,
        )


def _error_message(process: subprocess.CompletedProcess[bytes]) -> str:
    """Return the error output of a failed git command as one line, without hints and passwords."""
    lines = without_password(process.stderr.decode("utf-8", "replace")).split("\n")
    useful = [line.strip() for line in lines if line.strip() and not line.startswith("hint:")]
    return "; ".join(useful)[:600] or f"git exited with code {process.returncode}"


def _git_environment(settings: list[tuple[str, str]]) -> dict[str, str]:
    """Return the environment variables for git: these config settings, no prompts, and meshkit-chaos as the author.

    The variables that locate the repository of a surrounding git command are removed.
    """
    plain = {key: value for key, value in os.environ.items() if not key.startswith("GIT_") or key.startswith(_INHERITED)}
    author = {f"GIT_{role}_{what}": value for role in ("AUTHOR", "COMMITTER") for what, value in _AUTHOR.items()}
    inherited = config_in_variables(os.environ)
    replaced = {key.lower() for key, _ in inherited}  # GitHub rejects a request with two Authorization headers
    kept = [(key, value) for key, value in settings if key.lower() not in replaced]
    return {**plain, **config_variables([*kept, *inherited]), **author}


_AUTHOR: Final = {"NAME": "meshkit-chaos", "EMAIL": AUTHOR_EMAIL}


def _read_auth_settings() -> tuple[list[tuple[str, str]], str]:
    """Return the current repository's authentication settings, such as the header that a CI checkout leaves.

    The second value is git's message if it rejects the repository because of its owner, and otherwise empty.
    """
    done = _run_in_checkout("config", "--local", "--includes", "--null", "--get-regexp", _AUTHENTICATION)
    pairs = (entry.partition("\n") for entry in done.stdout.decode("utf-8", "replace").split("\0") if entry)
    settings = [(key, value) for key, _, value in pairs]
    error = "" if settings or done.returncode in (0, 1) else _error_message(_run_in_checkout("rev-parse", "--git-dir"))
    return settings, error if safe_directory_hint(error) else ""


def resolve_remote(name: str) -> str:
    """Resolve a remote's name to its URL, and a path to an absolute path.

    Raises HistoryProblem, with git's message, for a remote name that git cannot resolve.
    """
    process = _run_in_checkout("remote", "get-url", name) if not set("/\\") & set(name) else None
    if process is None or (process.returncode != 0 and (":" in name or Path(name).exists())):
        return str(Path(name).resolve()) if Path(name).exists() else name
    if process.returncode != 0:
        message = _error_message(process)
        hint = safe_directory_hint(message) or "run `git remote -v` in this directory to list the remotes"
        raise HistoryProblem(f"the remote {name!r} cannot be looked up: {message}", hint=hint)
    url = process.stdout.decode("utf-8", "replace").strip()
    return str(Path(url).resolve()) if Path(url).exists() else url


def _run_in_checkout(*arguments: str) -> subprocess.CompletedProcess[bytes]:
    """Run git in the current directory. If git is missing or hangs, that is returned as a failed process."""
    try:
        return call_git(arguments)
    except GitUnavailable as error:
        return subprocess.CompletedProcess(arguments, 127, b"", str(error).encode())
