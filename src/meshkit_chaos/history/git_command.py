"""Git, run as a command in a bare repository of our own, with what the user's repository knows of authentication.

Takes arguments and bytes, gives what git printed. Refuses, as HistoryProblem, a git that is missing, that takes too long,
or that ends with an error, in its own words and without passwords.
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
    """Commands in one bare repository, which is made. ``where`` is what people are told that they are about."""

    def __init__(self, folder: Path, *, where: str) -> None:
        self._folder = folder
        self._where = where
        settings, self._unread = _settings()
        self._environment = _environment(settings)
        folder.mkdir(parents=True, exist_ok=True)
        self.do("init", "--quiet", "--bare", str(folder))

    def do(self, *arguments: str, data: bytes = b"", done: str = "used") -> bytes:
        """What it printed. Raises HistoryProblem: it "cannot be ``done``"."""
        ended = self._run(*arguments, data=data)
        if ended.returncode != 0:
            raise self.problem(done, _said(ended))
        return ended.stdout

    def word(self, *arguments: str, data: bytes = b"") -> str:
        """The one word that it printed, such as the name of an object."""
        return self.do(*arguments, data=data).decode().strip()

    def refused(self, *arguments: str) -> str:
        """Why it ended with an error; empty if it did not."""
        ended = self._run(*arguments)
        return "" if ended.returncode == 0 else _said(ended)

    def _run(self, *arguments: str, data: bytes = b"") -> subprocess.CompletedProcess[bytes]:
        try:
            return call_git(arguments, directory=self._folder, timeout_s=_LONGEST_S, environment=self._environment, stdin=data)
        except GitUnavailable as error:
            if isinstance(error.__cause__, subprocess.TimeoutExpired):
                raise self.problem("used", f"git {arguments[0]} took longer than {_LONGEST_S} s") from error
            raise HistoryProblem(str(error), hint="install it, or use a directory or s3:// instead") from error

    def problem(self, done: str, said: str) -> HistoryProblem:
        """The error that says what git said, also of the checkout whose authentication it would not read."""
        usual = "check the URL, the job's permissions (contents: write), and that the branch is not protected"
        more = f"; and in this checkout: {self._unread}" if self._unread else ""
        return HistoryProblem(
            f"{self._where} cannot be {done}: {said}{more}", hint=what_to_do(f"{said} {self._unread}") or usual
        )


def _said(ended: subprocess.CompletedProcess[bytes]) -> str:
    lines = without_password(ended.stderr.decode("utf-8", "replace")).split("\n")
    told = [line.strip() for line in lines if line.strip() and not line.startswith("hint:")]
    return "; ".join(told)[:600] or f"git exited with code {ended.returncode}"


def _environment(settings: list[tuple[str, str]]) -> dict[str, str]:
    """Git's environment: nothing of a surrounding git command, no question to anybody, our name on commits."""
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
    """What the repository in the current folder knows of authentication, such as the header that a CI's checkout leaves.

    With it, why git does not read a repository that is there; empty where it does, or where there is none.
    """
    done = _ask("config", "--local", "--includes", "--null", "--get-regexp", _AUTHENTICATION)
    pairs = (entry.partition("\n") for entry in done.stdout.decode("utf-8", "replace").split("\0") if entry)
    settings = [(key, value) for key, _, value in pairs]
    refused = "" if settings or done.returncode in (0, 1) else _said(_ask("rev-parse", "--git-dir"))
    return settings, refused if what_to_do(refused) else ""


def resolved(name: str) -> str:
    """A remote's name as its URL, and a path as an absolute one.

    Raises HistoryProblem, in git's own words, for the name of a remote that it does not tell.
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
    """Ask the repository in the current folder. That git is missing or hangs, is told as its own refusal."""
    try:
        return call_git(arguments)
    except GitUnavailable as error:
        return subprocess.CompletedProcess(arguments, 127, b"", str(error).encode())
