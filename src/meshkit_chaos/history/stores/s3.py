"""A file store in an S3-compatible bucket, through obstore (the extra ``s3``).

Credentials, region and endpoint come from the ``AWS_*`` variables. Files are created with a conditional put, so the server
decides which of two writers came second. Raises UsageError for an invalid address, and HistoryProblem for any server error.
"""

import contextlib
import hashlib
import os
import re
import threading
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from typing import Final

lazy import obstore  # optional dependency
lazy from obstore.exceptions import (
    AlreadyExistsError,  # optional dependency
    BaseError,  # optional dependency
)
lazy from obstore.store import RetryConfig, S3Store

from meshkit_chaos.base.errors import HistoryProblem, UsageError
from meshkit_chaos.base.secret_variables import read_secret_variable
from meshkit_chaos.history.retry import NO_RETRY, HistoryAway, Retry, one_timeout
from meshkit_chaos.history.stores.folder import FileOrProblem, check_file_size, is_safe_name, try_read

SCHEME: Final = "s3://"
_PARALLEL_READS: Final = 16
_SETTINGS_HINT: Final = (
    "check AWS_ENDPOINT, AWS_REGION, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and that the bucket exists"
)
_ENVIRONMENT_LOCK: Final = threading.Lock()
_RETRIES: Final[RetryConfig] = {"max_retries": 5, "retry_timeout": timedelta(seconds=20)}
"""A request times out after 30 s, and is not repeated then."""
_TRANSIENT_ERROR: Final = re.compile(r"HTTP error|status code: (?:5\d\d|408|429)")
"""Matches obstore's messages for no response, and for a response that means "try again later"."""


class BucketStore:
    """A file store at ``s3://bucket/prefix``. The prefix may be empty."""

    def __init__(self, url: str, *, retry: Retry = NO_RETRY) -> None:
        bucket, _, prefix = url.removeprefix(SCHEME).partition("/")
        if not bucket:
            raise UsageError(f"{url} does not name a bucket", hint="for example, s3://my-bucket/chaos")
        self._url = url.rstrip("/")
        self._retry = retry
        self._added: set[str] = set()
        self._tags: dict[str, str] = {}
        self._store = _open_bucket(bucket, prefix.strip("/"))

    @property
    def where(self) -> str:
        """The ``s3://`` URL of the store, for messages."""
        return self._url

    def names(self, below: str = "") -> frozenset[str]:
        """Return the names of the files in the S3 bucket, or only of those in the directory ``below``."""
        with self._translate_errors("listed"):
            pages = obstore.list(self._store, below or None)
            tags = {item["path"]: item["e_tag"] or "" for page in pages for item in page if is_safe_name(item["path"])}
        self._tags = self._tags if below else tags
        return frozenset(tags)

    def holds(self, name: str, data: bytes) -> bool:
        """Compare with the listed ETag, which is the MD5 of a file unless the bucket uses KMS keys."""
        return self._tags.get(name, "").strip('"') == hashlib.md5(data, usedforsecurity=False).hexdigest()

    def read(self, name: str) -> bytes:
        """Download a file from the S3 bucket. Raises HistoryProblem if it is missing or too large."""
        with self._translate_errors(f"read ({name})"):
            response = obstore.get(self._store, name)
            check_file_size(response.meta["size"], f"{self._url}/{name}")
            return bytes(response.bytes())

    def read_many(self, names: Sequence[str]) -> Iterator[FileOrProblem]:
        """Download files in parallel, because S3 has no request for several objects, and yield them in order."""
        with ThreadPoolExecutor(_PARALLEL_READS) as pool:
            for start in range(0, len(names), _PARALLEL_READS):
                yield from pool.map(lambda name: try_read(self, name), names[start : start + _PARALLEL_READS])

    def add(self, files: Mapping[str, bytes]) -> int:
        """Upload the files that the S3 bucket lacks, and return how many were uploaded."""
        return sum(self._retry(self._add, name, data) for name, data in sorted(files.items()))

    def _add(self, name: str, data: bytes) -> bool:
        """Upload one file unless it exists, and return whether it was uploaded."""
        if name in self._added and self._exists(name):  # avoid uploading the file twice
            return False
        with self._translate_errors(f"written ({name})"):
            try:
                obstore.put(self._store, name, data, mode="create", use_multipart=False)
            except AlreadyExistsError:
                return False
        self._added.add(name)
        return True

    def _exists(self, name: str) -> bool:
        """Return whether a file exists in the S3 bucket. Any error counts as false."""
        try:
            with self._translate_errors("queried"):
                self._store.head(name)
        except HistoryProblem:
            return False
        return True

    def change(self, files: Mapping[str, bytes | None]) -> None:
        for name, data in sorted(files.items(), key=lambda file: file[1] is None):
            with self._translate_errors(f"changed ({name})"):
                if data is None:
                    obstore.delete(self._store, name)
                else:
                    obstore.put(self._store, name, data, use_multipart=False)

    @contextlib.contextmanager
    def _translate_errors(self, action: str) -> Iterator[None]:
        """Convert obstore errors into HistoryProblem, or HistoryAway if they are transient.

        ``action`` completes the message "cannot be …".
        """
        with one_timeout(self._url):
            try:
                yield
            except (BaseError, FileNotFoundError, PermissionError) as error:
                if "BadScheme" in str(error):
                    raise HistoryProblem(
                        f"{self._url} cannot be {action}: the S3 endpoint does not use TLS",
                        hint="use an https:// endpoint, or set AWS_ALLOW_HTTP=true to allow an http:// endpoint",
                    ) from error
                problem = HistoryAway if _TRANSIENT_ERROR.search(str(error)) else HistoryProblem
                raise problem(f"{self._url} cannot be {action}: {_describe(error)}", hint=_SETTINGS_HINT) from error


def _describe(error: Exception) -> str:
    return " ".join(str(error).partition("Debug source:")[0].split())[:300]


@contextlib.contextmanager
def _without_empty_variables() -> Iterator[None]:
    """Hide the ``AWS_*`` variables that a pipeline passed without a value. obstore reads the process's environment itself."""
    with _ENVIRONMENT_LOCK:
        names = [name for name in os.environ if name.startswith("AWS_") and not read_secret_variable(name)]
        hidden = {name: os.environ.pop(name) for name in names}
        try:
            yield
        finally:
            os.environ.update(hidden)


def _open_bucket(bucket: str, prefix: str) -> S3Store:
    """Open an obstore client for a bucket. Raises HistoryProblem if obstore is not installed, or a setting is invalid."""
    try:
        from obstore.exceptions import BaseError  # noqa: PLC0415  # optional dependency
        from obstore.store import S3Store  # noqa: PLC0415  # optional dependency
    except ImportError as error:
        raise HistoryProblem(
            "a history in a bucket needs obstore, which is not installed",
            hint="install the extra meshkit-chaos[s3]",
        ) from error
    try:
        with _without_empty_variables():
            return S3Store(bucket, prefix=prefix or None, retry_config=_RETRIES)
    except BaseError as error:
        raise HistoryProblem(f"the AWS_* variables are invalid: {_describe(error)}", hint=_SETTINGS_HINT) from error
