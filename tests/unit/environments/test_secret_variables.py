"""An undefined Azure Pipelines variable is not mistaken for a secret."""

from pathlib import Path

import pytest

from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.environments.sampling.servers.requests import SourceSecrets
from meshkit_chaos.environments.secrets.resolution import read_secret
from meshkit_chaos.scenario.environment.model import SecretSource
from meshkit_chaos.scenario.environment.settings import SecretRef


def read_for_environment():
    return read_secret("token", SecretSource(env="MESH_TOKEN"), folder=Path())


def read_for_server():
    return SourceSecrets(folder=Path()).read(SecretRef(env="MESH_TOKEN"), purpose="the token")


pytestmark = pytest.mark.parametrize("read", [read_for_environment, read_for_server])


@pytest.mark.parametrize("value", ["$(MESH_TOKEN)", "$(System.AccessToken)", "$(vault-secret)", "$(other)\n"])
def test_unexpanded_macro_is_not_set(read, value, monkeypatch):
    """The pipeline variable may have another name than the environment variable."""
    monkeypatch.setenv("MESH_TOKEN", value)
    with pytest.raises(CannotRun, match="MESH_TOKEN is not set"):
        read()


@pytest.mark.parametrize("value", ["a$(MESH_TOKEN)", "$(abc)def", "$(x!9#q)"])
def test_password_that_resembles_a_macro_is_read(read, value, monkeypatch):
    """Only a value that consists of one macro is ignored."""
    monkeypatch.setenv("MESH_TOKEN", value)
    assert read() == value
