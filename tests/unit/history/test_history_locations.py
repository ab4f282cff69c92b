"""Tests that errors about history locations never contain a password."""

from pathlib import Path

import pytest

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.history.opening import open_history_at, open_remote_store


@pytest.mark.parametrize("url", ["pg://me:secret@db/chaos", "pg://me:a/b@secret@db/chaos", "pg://db/chaos?password=secret"])
def test_mistyped_url_is_reported_without_its_password(url: str, tmp_path: Path) -> None:
    """The error omits the password, whether the URL is given as the history, as its artifacts or as a remote."""
    with pytest.raises(UsageError, match="db/chaos") as history:
        open_history_at(url, SystemClock())
    with pytest.raises(UsageError, match="db/chaos") as artifacts:
        open_history_at(str(tmp_path), SystemClock(), artifacts=url)
    with pytest.raises(UsageError, match="db/chaos") as remote, open_remote_store(url):
        pass
    assert not [one for one in (history, artifacts, remote) if "secret" in f"{one.value.message} {one.value.hint}"]
