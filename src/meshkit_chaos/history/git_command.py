"""Git commands in a private bare repository, with the authentication settings of the user's repository.

Raises HistoryProblem if git is missing, times out or fails. The message quotes git, with passwords removed.
"""

from __future__ import annotations

import os
import subprocess
from pathlib import Path
from typing import Final

from meshkit_chaos.errors import HistoryProblem
from meshkit_chaos.git import GitUnavailable, call_git, what_to_do, without_password

_LONGEST_S: Final = 600
_AUTHENTICATION: Final = r"^(http\.|credential\.|url\.|core\.sshcommand$)"


class Git:
    """A newly created bare git repository in which commands can be run. ``where`` names the remote in error messages."""

    def __init__(self, folder: Path, *, where: str) -> None:
        self._folder = folder
        self._where = where
        settings, self._unread = _settings()
        self._environment = _environment(settings)
        folder.mkdir(parents=True, exist_ok=True)
        self.do("init", "--quiet", "--bare", str(folder))

    def do(self, *arguments: str, data: bytes = b"", done: str = "used") -> bytes:
        """Run a git command and return its output.

        Raises HistoryProblem on failure. ``action`` completes the message "cannot be …".
        """
        ended = self._run(*arguments, data=data)
        if ended.returncode != 0:
            raise self.problem(done, _said(ended))
        return ended.stdout

    def word(self, *arguments: str, data: bytes = b"") -> str:
        """Run a git command and return its output as stripped text, such as an object id."""
        return self.do(*arguments, data=data).decode().strip()

    def refused(self, *arguments: str) -> str:
        """Run a git command and return its error message, or an empty string if it succeeded."""
        ended = self._run(*arguments)
        return "" if ended.returncode == 0 else _said(ended)

    def _run(self, *arguments: str, data: bytes = b"") -> subprocess.CompletedProcess[bytes]:
        """Run git without checking its exit code. Raises HistoryProblem if git is missing or times out."""
        try:
            return call_git(arguments, directory=self._folder, timeout_s=_LONGEST_S, environment=self._environment, stdin=data)
        except GitUnavailable as error:
            if isinstance(error.__cause__, subprocess.TimeoutExpired):
                raise self.problem("used", f"git {arguments[0]} took longer than {_LONGEST_S} s") from error
            raise HistoryProblem(str(error), hint="install it, or use a directory or s3:// instead") from error

    def problem(self, done: str, said: str) -> HistoryProblem:
        """Build a HistoryProblem from git's message, and add why the checkout's authentication was unreadable, if it was."""
        usual = "check the URL, the job's permissions (contents: write), and that the branch is not protected"
        more = f"; and in this checkout: {self._unread}" if self._unread else ""
        return HistoryProblem(
            f"{self._where} cannot be {done}: {said}{more}", hint=what_to_do(f"{said} {self._unread}") or usual
        )


def _said(ended: subprocess.CompletedProcess[bytes]) -> str:
    """Return the error output of a failed git command as one line, without hints and passwords."""
    lines = without_password(ended.stderr.decode("utf-8", "replace")).split("\n")
    told = [line.strip() for line in lines if line.strip() and not line.startswith("hint:")]
    return "; ".join(told)[:600] or f"git exited with code {ended.returncode}"


def _environment(settings: list[tuple[str, str]]) -> dict[str, str]:
    """Return the environment variables for git: these config settings, no prompts, and meshkit-chaos as the author.

    The variables of a surrounding git command are removed.
    """
    plain = {key: value for key, value in os.environ.items() if not key.startswith("GIT_") or key.startswith("GIT_SSH")}
    given = {
        f"GIT_CONFIG_{what}_{index}": text
        for index, pair in enumerate(settings)
        for what, text in zip(("KEY", "VALUE"), pair, strict=True)
    }
    author = {f"GIT_{role}_{what}": value for role in ("AUTHOR", "COMMITTER") for what, value in _AUTHOR.items()}
    return {
        **plain,
        **given,
        **author,
        "GIT_CONFIG_COUNT": str(len(settings)),
    }


_AUTHOR: Final = {"NAME": "meshkit-chaos", "EMAIL": "meshkit-chaos@users.noreply.invalid"}


def _settings() -> tuple[list[tuple[str, str]], str]:
    """Return the current repository's authentication settings, such as the header that a CI checkout leaves.

    The second value is git's message if it rejects the repository because of its owner, and otherwise empty.
    """
    done = _ask("config", "--local", "--includes", "--null", "--get-regexp", _AUTHENTICATION)
    pairs = (entry.partition("\n") for entry in done.stdout.decode("utf-8", "replace").split("\0") if entry)
    settings = [(key, value) for key, _, value in pairs]
    refused = "" if settings or done.returncode in (0, 1) else _said(_ask("rev-parse", "--git-dir"))
    return settings, refused if what_to_do(refused) else ""


def resolved(name: str) -> str:
    """Resolve a remote's name to its URL, and a path to an absolute path.

    Raises HistoryProblem, with git's message, for a remote name that git cannot resolve.
    """
    asked = _ask("remote", "get-url", name) if not set("/\\") & set(name) else None
    if asked is None or (asked.returncode != 0 and (":" in name or Path(name).exists())):
        return str(Path(name).resolve()) if Path(name).exists() else name
    if asked.returncode != 0:
        said = _said(asked)
        hint = what_to_do(said) or "run `git remote -v` in this directory to list the remotes"
        raise HistoryProblem(f"the remote {name!r} cannot be looked up: {said}", hint=hint)
    url = asked.stdout.decode("utf-8", "replace").strip()
    return str(Path(url).resolve()) if Path(url).exists() else url


def _ask(*arguments: str) -> subprocess.CompletedProcess[bytes]:
    """Run git in the current directory. If git is missing or hangs, that is returned as a failed process."""
    try:
        return call_git(arguments)
    except GitUnavailable as error:
        return subprocess.CompletedProcess(arguments, 127, b"", str(error).encode())
