"""An environment file that declares secrets."""

import pytest

from meshkit_chaos.environments.templates import with_variables
from meshkit_chaos.scenario.input_files import load_environment_file

ENVIRONMENT = """version: 1
name: shop
kind: process
members: [postgres-1]
ports: [http]
command: [server, --api-key, made-up-argument, "--db=postgres://shop:${var.login}@db/shop", --cache, made-up-variable]
vars: {login: none, token_ttl: "600000", partition_key: customer, LICENSE: made-up-license}
env: {CACHE_PASSWORD: made-up-variable, POSTGRES_PASSWORD: postgres, ALLOW_EMPTY_PASSWORD: "yes", PASSWORD_FILE: /run/password}
redact: {LICENSE: true, partition_key: false}
"""


@pytest.fixture
def environment(tmp_path):
    (tmp_path / "shop.yaml").write_text(ENVIRONMENT)
    return with_variables(load_environment_file(tmp_path / "shop.yaml"), {"login": "pw"})
