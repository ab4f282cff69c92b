"""Tests that manifests are read the way kubectl reads them."""

import asyncio
import json
from pathlib import Path

import pytest

from meshkit_chaos.environments.kinds.kubernetes.manifests import read_manifests
from meshkit_chaos.environments.kinds.kubernetes.state import resolve_settings
from meshkit_chaos.scenario.input_files import load_environment_file
from tests.support.environments.kubernetes.kube_test_cluster import write_environment_file

SETTINGS = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "backup"}, "data": {"at": "12:30"}}


@pytest.mark.parametrize(
    "files",
    [
        {"tabs.json": json.dumps(SETTINGS, indent="\t")},
        {"time.yaml": json.dumps(SETTINGS).replace('"', "")},
        dict.fromkeys(("mounted.yaml", "..2026_01_01/mounted.yaml", "._mounted.yaml"), json.dumps(SETTINGS)),
    ],
    ids=lambda files: next(iter(files)),
)
def test_manifest_directory_is_parsed_like_kubectl(tmp_path: Path, files: dict[str, str]) -> None:
    """JSON may contain tabs, a time of day is not parsed as a number, and hidden files are skipped."""
    for name, text in files.items():
        (file := tmp_path / ".k8s" / name).parent.mkdir(exist_ok=True)
        file.write_text(text)
    mesh = resolve_settings(
        load_environment_file(write_environment_file(tmp_path, namespace=None, deploy={"manifests": [".k8s"]}))
    )
    assert [one.body for one in asyncio.run(read_manifests(mesh))] == [SETTINGS]
