"""Tests the MeshKit stand-in's lease store and settings, without a running mesh."""

import os
import runpy
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from meshkit_chaos.environments.kinds.process.certificates.store import Validity, new_authority, to_pkcs12
from meshkit_chaos.scenario.environment.settings import KeyKind
from tests.support.packs.meshkit_pack import write_pack


@pytest.mark.parametrize(
    ("bug", "tokens"),
    [
        ("", [1, 2, 3, 4]),
        ("token-restarts-after-release", [1, 2, 1, 2]),
        ("token-restarts-after-expiry", [1, 1, 2, 1]),
        ("repeated-token", [1, 1, 1, 1]),
    ],
)
def test_fence_tokens_grow_unless_a_bug_is_enabled(tmp_path: Path, bug: str, tokens: list[int]) -> None:
    """The first and third leases expire and the second is released, with a restart of the store before each request."""
    write_pack(tmp_path)
    store = runpy.run_path(str(tmp_path / "lease_store.py"))["Store"]

    def ask(action: str, **more: object) -> Any:
        request = {"scope": "s", "leaderId": "a", "fenceToken": None, "seconds": 0, "bugs": [bug], **more}
        return store(tmp_path / "leases.json").answer(action, request)

    seen = [ask("acquire")["lease"]["fenceToken"], ask("acquire", seconds=3600)["lease"]["fenceToken"]]
    assert not ask("acquire", leaderId="b")["granted"]
    assert ask("release", fenceToken=seen[1]) == {"granted": True, "lease": None}
    assert [*seen, *(ask("acquire")["lease"]["fenceToken"] for _ in range(2))] == tokens


@pytest.mark.parametrize(
    ("variables", "message"),
    [
        ({"MESH_REGRESSION": "never-leaves"}, "'never-leaves': choose from ignores-expiry, "),
        ({"MESH_CERT": "cert.pem", "MESH_AUTHORITY": "cert.pem"}, "cert.pem: MESH_CERT must name a PKCS#12 file"),
    ],
    ids=["unknown-regression", "pem"],
)
def test_bad_settings_end_the_node_with_one_line(tmp_path: Path, variables: dict[str, str], message: str) -> None:
    """An unknown regression, and a certificate in PEM format, which real nodes cannot read either, are rejected."""
    write_pack(tmp_path)
    (tmp_path / "cert.pem").write_text(new_authority(Validity(begins=0, ends=1), "ec").cert)
    ended = subprocess.run(
        [sys.executable, "meshkit_stand_in.py"],
        cwd=tmp_path,
        env=os.environ | variables,
        capture_output=True,
        text=True,
        check=False,
    )
    assert (ended.returncode, ended.stderr.count("\n")) == (1, 1)
    assert message in ended.stderr


@pytest.mark.parametrize("kind", ["ec", "rsa"])
def test_pkcs12_file_of_a_run_is_read(tmp_path: Path, kind: KeyKind) -> None:
    """The stand-in finds the key and the certificate without the ``cryptography`` library."""
    write_pack(tmp_path)
    pair = new_authority(Validity(begins=0, ends=1), kind)
    assert runpy.run_path(str(tmp_path / "meshkit_stand_in.py"))["read_pkcs12"](to_pkcs12(pair)) == pair.key + pair.cert
