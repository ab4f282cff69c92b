"""A history branch on a server that requires a token, which a job can give to git in several ways."""

import subprocess
from pathlib import Path

import pytest

from meshkit_chaos.base.errors import HistoryProblem
from meshkit_chaos.history.opening import open_remote_store
from tests.support.history.git_http_server import serve_git

HEADER = "AUTHORIZATION: bearer t0k3n"
CREDENTIALS = {
    "numbered": {"GIT_CONFIG_COUNT": "1", "GIT_CONFIG_KEY_0": "http.{url}/.extraheader", "GIT_CONFIG_VALUE_0": HEADER},
    "parameters": {"GIT_CONFIG_PARAMETERS": f"'http.extraheader'='{HEADER}'"},
    "global-file": {"GIT_CONFIG_GLOBAL": "{folder}/config"},
    "askpass": {"GIT_ASKPASS": "{folder}/askpass"},
}


@pytest.fixture
def url(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    subprocess.run(["git", "init", "--quiet", "--bare", "mesh.git"], check=True)
    Path("config").write_text(f"[http]\nextraheader = {HEADER}\n")
    Path("askpass").write_text("#!/bin/sh\necho t0k3n\n")
    Path("askpass").chmod(0o700)
    with serve_git(tmp_path, token="t0k3n") as address:
        yield address


@pytest.mark.parametrize("way", CREDENTIALS)
def test_credentials_in_environment_variables_are_used(url, way, tmp_path, monkeypatch):
    """A file is pushed and read back, although the variables of a surrounding git command point elsewhere."""
    for name, value in {**CREDENTIALS[way], "GIT_DIR": "{folder}/other", "GIT_INDEX_FILE": "{folder}/index"}.items():
        monkeypatch.setenv(name, value.format(url=url, folder=tmp_path))
    with open_remote_store(f"git:{url}/mesh.git") as store:
        assert store.add({"marks/a.json": b"{}"}) == 1
    with open_remote_store(f"git:{url}/mesh.git") as store:
        assert store.read("marks/a.json") == b"{}"
    assert not (tmp_path / "index").exists()


def test_a_header_in_variables_replaces_that_of_the_checkout(url, monkeypatch):
    """The server receives one Authorization header if the checkout has kept its own."""
    subprocess.run(["git", "init", "--quiet"], check=True)
    subprocess.run(["git", "config", f"http.{url}/.extraheader", "AUTHORIZATION: bearer other"], check=True)
    for name, value in CREDENTIALS["numbered"].items():
        monkeypatch.setenv(name, value.format(url=url))
    with open_remote_store(f"git:{url}/mesh.git") as store:
        assert store.add({"marks/a.json": b"{}"}) == 1


def test_missing_credentials_are_an_error(url):
    """A server that rejects the job is not mistaken for an empty history."""
    with open_remote_store(f"git:{url}/mesh.git") as store, pytest.raises(HistoryProblem):
        store.names()
