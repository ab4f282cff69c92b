"""A file store in an orphan git branch, and the private bare repository through which it runs git.

Every change is a new commit, and nothing is force-pushed. All work happens in temporary bare repositories. From the current
repository, only the remotes and authentication settings are read, and its work tree, index and refs are untouched. Raises
HistoryProblem for a branch with other content, and for any git error, with git's own message.
"""

import errno
import hashlib
import io
import itertools
import os
import re
import secrets
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

from meshkit_chaos.base.errors import HistoryProblem, UsageError
from meshkit_chaos.base.formatting import format_count
from meshkit_chaos.base.git import (
    GitUnavailable,
    call_git,
    config_in_variables,
    config_variables,
    safe_directory_hint,
)
from meshkit_chaos.base.logs import logger
from meshkit_chaos.base.redaction.credentials import without_password
from meshkit_chaos.history.files.bundles import is_bundle
from meshkit_chaos.history.files.records import parse_record_name
from meshkit_chaos.history.retry import HistoryAway, one_timeout
from meshkit_chaos.history.stores.folder import BATCH_BYTES, FileOrProblem, check_file_size, is_safe_name, require_content

# Git commands in a private bare repository, with the authentication settings of the user's repository.
#
# Raises HistoryProblem if git is missing, times out or fails. The message quotes git, with passwords removed.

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
        if any(os.strerror(code) in message for code in (errno.ENOSPC, errno.EDQUOT)):
            usual = f"free some disk space, {'on the git server' if 'remote:' in message else f'in {self._folder}'}"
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


SCHEME: Final = "git:"
DEFAULT_BRANCH: Final = "chaos-history"
_MARKER: Final = "README.md"
_README: Final = b"""# History of meshkit-chaos

This branch holds run bundles and marks, and no source code. It is only ever appended to, by `meshkit-chaos history push`.
"""
"""The bytes by which every release identifies a history branch. They must never change."""
_LOCAL_REF: Final = "refs/kept/history"
_PARTIAL_CLONE_CONFIG: Final = {
    "core.repositoryformatversion": "1",
    "extensions.partialClone": "there",
    "gc.auto": "0",
    "remote.there.promisor": "true",
    "remote.there.partialclonefilter": "blob:none",
}
_FETCH_BLOBS: Final = ("-c", "fetch.negotiationAlgorithm=noop", "fetch", "--quiet", "--no-tags", "--stdin", "there")
"""Negotiation is off, because a server assumes that a client with a commit also has that commit's blobs."""
_ALL_COMMITS: Final = "--depth=2147483647"
_DEPTHS: Final = ("--depth=16", "--depth=256", "--depth=4096", _ALL_COMMITS)
_COMPLETE: Final = "Complete-Tree"
"""The trailer that names a commit's own tree if that lacks no evidence which an earlier commit had."""
_EVIDENCE: Final = re.compile(r"(^|/)(records|announcements)/")
_MAX_LOCKED_PUSHES: Final = 20
"""The number of pushes in a row that may find the branch locked, although it does not move."""
_LONGEST_PAUSE_MS: Final = 2000


class GitBranchStore:
    """A file store in a git branch, addressed as ``git:PLACE#BRANCH``.

    PLACE is a path, a URL, or the name of a remote of the current repository. ``scratch`` is an empty directory that the caller
    removes. If the server supports it, names are fetched without contents, so that pushing to a large history stays cheap.
    Contents are fetched when they are read, with one fetch for each call of ``read`` or ``read_many``.
    """

    def __init__(self, location: str, *, scratch: Path) -> None:
        name, _, branch = location.removeprefix(SCHEME).partition("#")
        self._branch = branch or DEFAULT_BRANCH
        if not name or name.startswith("-") or not re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9._/-]*", self._branch):
            raise UsageError(
                f"{location} is not a valid git location", hint="for example, git:origin#chaos-history or git:../history.git"
            )
        self.where: Final = f"{SCHEME}{without_password(name)}#{self._branch}"
        self._scratch = scratch
        self.url = resolve_remote(name)
        self._git = BareRepository(scratch / "names", where=self.where)
        for key, value in {**_PARTIAL_CLONE_CONFIG, "remote.there.url": self.url}.items():
            self._git.run("config", key, value)
        self._readme = self._git.run_for_text("hash-object", "-w", "--stdin", data=_README)
        self._contents: BareRepository | None = None
        self._tip: str | None = None
        self._known: dict[str, str] | None = None
        self._deleted: frozenset[str] | None = None

    def names(self) -> frozenset[str]:
        """Fetch the branch and return the names of its history files."""
        return frozenset(self._refresh())

    def read(self, name: str) -> bytes:
        """Return the bytes of a file in the git branch. Raises HistoryProblem if it is missing or too large."""
        return require_content(dict(self.read_many([name]))[name])

    def read_many(self, names: Sequence[str]) -> Iterator[FileOrProblem]:
        """Download files with one fetch, and yield them in order. Raises HistoryProblem if the fetch fails."""
        if not names:
            return
        blobs = self._refresh() if self._known is None else self._known
        git = self._repository_with({blobs[name] for name in names if name in blobs})
        sizes = git.object_sizes()
        batch: list[tuple[str, str | HistoryProblem]] = []
        total = 0
        for number, name in enumerate(names, 1):
            try:
                total += self._checked_size(name, sizes.get(blobs.get(name, "")))
                batch.append((name, blobs[name]))
            except HistoryProblem as problem:
                batch.append((name, problem))
            if total >= BATCH_BYTES or number == len(names):
                contents = git.read_blobs(blob for _, blob in batch if isinstance(blob, str))
                yield from ((file, contents[blob] if isinstance(blob, str) else blob) for file, blob in batch)
                batch, total = [], 0

    def _checked_size(self, name: str, size: int | None) -> int:
        """Return a file's size. Raises HistoryProblem if the file is missing or too large."""
        if size is None:
            raise HistoryProblem(f"{self.where} contains no {name[:200]}")
        check_file_size(size, f"{self.where}/{name}")
        return size

    def holds(self, name: str, data: bytes) -> bool:
        blob = hashlib.sha1(b"blob %d\0%b" % (len(data), data), usedforsecurity=False).hexdigest()
        return (self._known or {}).get(name) == blob

    def add(self, files: Mapping[str, bytes]) -> int:
        """Push the files that the branch lacks as one commit, and return their number."""
        blobs = dict(zip(files, self._git.write_blobs(files.values()), strict=True))
        return self._push("Add", lambda known: {name: blob for name, blob in blobs.items() if name not in known})

    def change(self, files: Mapping[str, bytes | None]) -> None:
        """Replace and delete files in one commit. The earlier commits still have them."""
        written = {name: data for name, data in files.items() if data is not None}
        blobs = dict.fromkeys(files, "") | dict(zip(written, self._git.write_blobs(written.values()), strict=True))
        self._push("Change", lambda known: {name: blob for name, blob in blobs.items() if known.get(name, "") != blob})

    def _push(self, verb: str, find_changes: Callable[[Mapping[str, str]], Mapping[str, str]]) -> int:
        """Commit and push changed blobs, and return their number. If another job pushed first, try again on top of its commit.

        Every lost attempt means that another job has finished, so the attempts need no limit.
        """
        locked = 0
        for attempt in itertools.count(1):
            if not (changes := find_changes(known := self._refresh())):
                break
            commit = self._commit(changes, f"{verb} {format_count(len(changes), 'history file')}")
            if not (error := self._git.try_run("push", "--quiet", "there", f"{commit}:refs/heads/{self._branch}")):
                self._git.run("update-ref", _LOCAL_REF, commit)
                self._deleted = self.deleted_names().difference(changes)
                self._tip, self._known = commit, {name: blob for name, blob in {**known, **changes}.items() if blob}
                break
            locked = locked + 1 if self._remote_tip() == self._tip else 0
            if locked > (_MAX_LOCKED_PUSHES if "lock" in error else 0):
                raise self._git.problem("pushed to", error)
            if attempt % 10 == 0:
                logger.info(f"other jobs have pushed to {self.where} first {attempt} times; trying again")
            time.sleep(secrets.randbelow(min(50 * attempt, _LONGEST_PAUSE_MS)) / 1000)
        return len(changes)

    def earlier_versions(self) -> Iterator[tuple[str, bytes]]:
        """Yield the contents that commits have replaced or deleted, newest first, except by a repair or a prune."""
        self._refresh()
        if self._tip is None:
            return
        self._fetch(self._git, "there", _ALL_COMMITS, "--filter=blob:none")
        versions = self._list_changes_by_others(_LOCAL_REF)
        git = self._repository_with({blob for _, blob in versions}, depth=_ALL_COMMITS)
        yield from ((name, git.read_blobs([blob])[blob]) for name, blob in versions)

    def deleted_names(self) -> frozenset[str]:
        """Return the records and announcements that someone deleted. Only the commits since a complete one are fetched."""
        known = self._refresh() if self._known is None else self._known
        if self._deleted is None:
            commits = self._fetch_unchecked_commits() if self._tip else ""
            changed = self._list_changes_by_others(commits) if commits else ()
            self._deleted = frozenset(name for name, _ in changed if _EVIDENCE.search(name))
        return self._deleted.difference(known)

    def _fetch_unchecked_commits(self) -> str:
        """Fetch the commits after the newest complete one, and return them as a range. It is empty if there are none."""
        tip = str(self._tip)
        log = ("log", "--first-parent", f"--format=%H %T %(trailers:key={_COMPLETE},valueonly,separator=%x20)", tip)
        for depth in ("", *_DEPTHS):
            if depth:
                self._fetch(self._git, "there", depth, "--filter=blob:none")
            commits = map(str.split, self._git.run(*log).decode("utf-8", "replace").splitlines())
            if complete := next((words[0] for words in commits if words[2:] and words[1] == words[2]), ""):
                return "" if complete == tip else f"{complete}..{tip}"
            if self._git.run_for_text("rev-parse", "--is-shallow-repository") == "false":
                break
        return tip

    def _list_changes_by_others(self, commits: str) -> list[tuple[str, str]]:
        """Return the name and the earlier blob of each file that another program replaced or deleted, newest first."""
        log = ("log", "-m", "--raw", "--no-abbrev", "--no-renames", "--diff-filter=MD", "--format=%ae", commits)
        author, versions = "", []
        for line in filter(None, self._git.run(*log).decode("utf-8", "replace").splitlines()):
            if not line.startswith(":"):
                author = line
            elif author != AUTHOR_EMAIL and is_safe_name(name := line.partition("\t")[2]):
                versions.append((name, line.split()[2]))
        return versions

    def _refresh(self) -> dict[str, str]:
        """Fetch the branch's file names if the branch has moved, and return the blob id of each history file by name."""
        tip = self._remote_tip()
        if self._known is None or tip != self._tip:
            tip = tip and self._fetch(self._git, "there", "--depth=1", "--filter=blob:none")
            self._known = self._list_fetched_files() if tip else {}
            self._tip, self._deleted = tip, None
        return self._known

    def _remote_tip(self) -> str | None:
        """Return the commit at the tip of the remote branch, or None if the branch does not exist."""
        lines = self._git.run("ls-remote", "--heads", "there", f"refs/heads/{self._branch}", action="reached").decode().split()
        return lines[0] if lines else None

    def _repository_with(self, blobs: set[str], depth: str = "--depth=1") -> BareRepository:
        """Fetch the blobs that are not local yet, and return the repository that has them.

        A server without filters has already sent every blob with the names. If a server has filters but rejects requests for
        single blobs, the branch's tip is fetched in full.
        """
        if self._contents is None:
            request = "".join(f"{blob}\n" for blob in sorted(blobs - self._git.object_sizes().keys()))
            if not request or not self._git.try_run(*_FETCH_BLOBS, data=request.encode()):
                return self._git
            self._contents = BareRepository(self._scratch / "contents", where=self.where)
        if blobs - self._contents.object_sizes().keys():
            self._fetch(self._contents, self.url, depth)
        return self._contents

    def _fetch(self, git: BareRepository, url: str, *options: str) -> str:
        """Fetch the tip of the history branch into a local repository, and return its commit id."""
        git.run("fetch", "--quiet", "--no-tags", *options, url, f"+refs/heads/{self._branch}:{_LOCAL_REF}", action="read")
        return git.run_for_text("rev-parse", _LOCAL_REF)

    def _list_fetched_files(self) -> dict[str, str]:
        """Return the blob ids of the fetched files by name. Raises HistoryProblem if the branch is not a history."""
        # Git sends all names in one request. Listing only recent directories would take a request for each level.
        listed = self._git.run("ls-tree", "-r", "-z", "--full-tree", _LOCAL_REF).decode("utf-8", "replace")
        found: dict[str, str] = {}
        for line in listed.split("\0")[:-1]:
            entry, _, name = line.partition("\t")
            mode, _, blob = entry.split()
            if mode == "100644" and (is_safe_name(name) or name == _MARKER):
                found[name] = blob
        if found.pop(_MARKER, "") != self._readme and not any(map(is_bundle, found)) and not any(map(parse_record_name, found)):
            raise HistoryProblem(
                f"the git branch {self.where} already exists, but does not contain a meshkit-chaos history",
                hint=f"choose a branch that does not exist yet, such as #{DEFAULT_BRANCH}",
            )
        return found

    def _commit(self, files: Mapping[str, str], message: str) -> str:
        """Create a commit on top of the tip, whose blobs need not be local, and return its id. An empty blob id deletes."""
        self._git.run("read-tree", self._tip or "--empty")
        entries = (
            (f"100644 {blob}" if blob else f"0 {'0' * 40}", name) for name, blob in {**files, _MARKER: self._readme}.items()
        )
        self._git.run(
            "update-index", "--add", "--index-info", data="".join(f"{one}\t{name}\n" for one, name in entries).encode()
        )
        tree = self._git.run_for_text("write-tree", "--missing-ok")
        if self.deleted_names() <= files.keys():
            message += f"\n\n{_COMPLETE}: {tree}"
        return self._git.run_for_text("commit-tree", tree, *(["-p", self._tip] if self._tip else []), "-m", message)
