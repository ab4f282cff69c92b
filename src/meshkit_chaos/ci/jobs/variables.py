"""The environment variables of a CI job: unset inputs, the git token, and the secret files of a cluster."""

import base64
import hashlib
import os
import shutil
import sys
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, nullcontext, suppress
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.base.git import config_in_variables, config_variables, git_output
from meshkit_chaos.scenario.project.settings import Cluster

GIT_TOKEN: Final = "CHAOS_GIT_TOKEN"  # noqa: S105  # the name of a variable
TOKEN_VARIABLES: Final = (GIT_TOKEN, "ACTIONS_ID_TOKEN_REQUEST_TOKEN", "ACTIONS_ID_TOKEN_REQUEST_URL")
"""What the code under test does not get. GitHub gives the last two to every step of a job that may log in with OIDC."""
FETCHED: Final = "MESHKIT_CHAOS_FETCHED"
"""Set for a command that has already fetched, and has then restarted without its tokens."""
_FILE_PREFIX: Final = "CHAOS_FILE_"


@contextmanager
def changed_variables(changes: Mapping[str, str | None]) -> Iterator[None]:
    """Set environment variables inside the block. None removes a variable."""

    def apply(values: Mapping[str, str | None]) -> None:
        for name, value in values.items():
            if value is None:
                os.environ.pop(name, None)
            else:
                os.environ[name] = value

    before = {name: os.environ.get(name) for name in changes}
    apply(changes)
    try:
        yield
    finally:
        apply(before)


def restart_without_tokens() -> None:
    """Replace this process with the same command without its tokens, if it was started with any. Call this after fetching.

    Removing a variable is not enough, because /proc shows the variables that a process was started with.
    """
    initial: list[bytes] = []
    with suppress(OSError):
        initial = Path("/proc/self/environ").read_bytes().split(b"\0")
    if any(os.fsencode(f"{name}={os.environ[name]}") in initial for name in TOKEN_VARIABLES if name in os.environ):
        kept = {name: value for name, value in os.environ.items() if name not in TOKEN_VARIABLES}
        sys.stdout.flush()
        os.execve(sys.executable, [sys.executable, *sys.orig_argv[1:]], {**kept, FETCHED: "1"})  # noqa: S606  # our own command


def unset_inputs() -> dict[str, None]:
    """Return the variables that a pipeline passed without a value. Azure passes an undefined variable as ``$(NAME)``."""
    return {
        name: None
        for name, value in os.environ.items()
        if name.startswith(("CHAOS_", "PGPASSWORD", "MESHKIT_CHAOS_CONTEXT")) and not name.startswith(_FILE_PREFIX)
        if not value.strip() or (value.startswith("$(") and value.endswith(")"))
    }


def job_token() -> str:
    """Return the token for the repository's server, or an empty string if git has its own credentials."""
    own = "GITHUB_TOKEN" if os.environ.get("GITHUB_ACTIONS") else "SYSTEM_ACCESSTOKEN"
    return (os.environ.get(GIT_TOKEN) or os.environ.get(own, "")).strip()


def git_variables() -> dict[str, str]:
    """Return the variables that make git send the job's token to its own server, and to no other host."""
    # The job fetches all branches, whatever the checkout was configured to fetch. The gate checks this setting.
    settings = [*config_in_variables(os.environ), ("remote.origin.fetch", "+refs/heads/*:refs/remotes/origin/*")]
    origin, token = urlsplit(git_output(Path(), "remote", "get-url", "origin")), job_token()
    if token == os.environ.get("SYSTEM_ACCESSTOKEN"):  # Azure also builds repositories that other services host
        server, credentials = os.environ.get("SYSTEM_COLLECTIONURI", ""), f"bearer {token}"
    else:
        server = f"{origin.scheme}://{origin.netloc.rpartition('@')[2]}/"
        credentials = "basic " + base64.b64encode(f"x-access-token:{token}".encode()).decode()
    if token and server.startswith(("http://", "https://")):
        key = f"http.{server}.extraheader"
        settings += [(key, ""), (key, f"AUTHORIZATION: {credentials}")]  # the empty value drops the checkout's own header
    return config_variables(settings)


@contextmanager
def secret_files(cluster: Cluster | None) -> Iterator[None]:
    """Write each variable ``CHAOS_FILE_NAME`` to a private file, and set ``NAME`` to its path inside the block.

    Raises CannotRun if one of the cluster's files is missing, because a tool could fall back to the runner's credentials for
    another cluster.
    """
    contents = {name.removeprefix(_FILE_PREFIX): value for name, value in os.environ.items() if name.startswith(_FILE_PREFIX)}
    if cluster is not None:
        for name in cluster.secret_files:
            if not contents.get(name, os.access(os.environ.get(name, ""), os.R_OK)):
                hint = f"add it to the CI secrets of chaos-cluster-{cluster.id}"
                raise CannotRun(f"the secret file {name} is not set", hint=hint)
    changes: dict[str, str | None] = {_FILE_PREFIX + name: None for name in contents}
    with tempfile.TemporaryDirectory(prefix=_secrets_prefix()) if contents else nullcontext("") as scratch:
        folder = Path(os.environ.get("RUNNER_TEMP") or scratch)  # GitHub's directory lasts until the recover step has run
        for name, content in contents.items():
            if content and (cluster is None or name in cluster.secret_files):
                (folder / name).touch(mode=0o600)
                (folder / name).write_text(f"{content}\n", encoding="utf-8")
                changes[name] = str(folder / name)
        with changed_variables(changes):
            yield


def remove_secret_files() -> None:
    """Delete the secret files that a killed job in this workspace left behind."""
    for folder in Path(tempfile.gettempdir()).glob(f"{_secrets_prefix()}*"):
        shutil.rmtree(folder, ignore_errors=True)


def _secrets_prefix() -> str:
    """Return the start of the name of this workspace's temporary directories for secret files."""
    return f"meshkit-chaos-secrets-{hashlib.sha256(os.fsencode(Path.cwd())).hexdigest()[:12]}-"
