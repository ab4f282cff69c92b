"""Tests of how undeclared credentials are recognised, masked and restored."""

import subprocess

import pytest
from msgspec import structs

from meshkit_chaos.base.redaction.credentials import format_command
from meshkit_chaos.base.redaction.redactor import Redactor
from meshkit_chaos.environments.secrets.resolution import (
    Secrets,
)
from tests.support.environments.environment_with_secrets import environment

__all__ = ["environment"]  # fixtures


@pytest.mark.timeout(60)
@pytest.mark.parametrize(
    "piece",
    [
        "token=",
        'token="',
        "key_a=/a",
        "a",
        "token:",
        "password: |\n ",
        "--token ",
        "token=[secret ",
        "token:[",
        "token: A(",
        "<token>",
        ":token>",
        ' a="token"',
        "'token',",
        " token:\n",
        "token:\n\n",
    ],
)
def test_masking_takes_linear_time(piece):
    """Quadratic work on this line would take hours."""
    assert Redactor().text(piece * (200_000 // len(piece)) + "\n\npassword=abc").endswith("\npassword=[secret]")


def test_values_of_ignored_env_files_are_masked(tmp_path, environment):
    """Tracked files, plain values under harmless names and exempted names stay readable."""
    subprocess.run(["git", "init", "-q", tmp_path], check=True)
    (tmp_path / ".gitignore").write_text(".env\nprivate/\n")
    (tmp_path / "private").mkdir()
    plain = "MODE=production\nLIMIT=1000000\nDB=db.example.org:5432\nDB_HOST=db-primary\npartition_key=a1-b2-c3\n"
    (tmp_path / ".env").write_text(f'{plain}export STRIPE="made-up-1" # comment\nADMIN_PASSWORD=madeup\n')
    (tmp_path / "private/prod.env").write_text("HOOK=https://chat.example.org/made-up-2\n")
    (tmp_path / "defaults.env").write_text("RELEASE=public-1\n")
    (tmp_path / "chaos").mkdir()
    redactor = Secrets.from_description(structs.replace(environment, path=str(tmp_path / "chaos/shop.yaml"))).redactor
    assert "made" not in redactor.text("made-up-1 madeup https://chat.example.org/made-up-2")
    kept = "production 1000000 db.example.org:5432 db-primary a1-b2-c3 public-1"
    assert redactor.text(kept) == kept


def test_a_suggested_command_reads_a_credential_from_the_shell():
    """The shell passes the variable as one word, whatever it contains."""
    command = format_command(["echo", "--var", "dsn=postgres://u:[secret]@db", "--var=tier=a b"])
    ran = subprocess.run(["/bin/sh", "-c", command], env={"dsn": "x 'y"}, capture_output=True, text=True, check=True)
    assert ran.stdout == "--var dsn=x 'y --var=tier=a b\n"
