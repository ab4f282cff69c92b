"""Provides the data that earlier releases stored. ``make_release_data.py`` describes it."""

import json
import os
import shutil
from pathlib import Path

import pytest

HERE = Path(__file__).parent


@pytest.fixture(params=sorted((HERE / "releases").glob("*.tar.xz")), ids=lambda archive: archive.name.partition(".")[0])
def released(request, tmp_path, monkeypatch):
    """Unpack a release's data into the working directory, as if this user had stored it there before a reboot."""
    shutil.unpack_archive(request.param, tmp_path)
    state = json.loads((tmp_path / "state/environments/sleepers/environment.json").read_text())
    replacements = {
        "/tmp/release-data": str(tmp_path),  # where the release ran
        state["boot"]: "an-earlier-boot",  # so that no recorded pid is taken for a running process
        f'"owner": {state["owner"]}': f'"owner": {os.getuid()}',
        f'"owner":{state["owner"]}': f'"owner":{os.getuid()}',
    }
    for file in filter(Path.is_file, [*tmp_path.glob("state/**/*"), *tmp_path.glob("killed/**/*.jsonl")]):
        text = file.read_text()
        for old, new in replacements.items():
            text = text.replace(old, new)
        file.write_text(text)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    monkeypatch.setattr("tempfile.tempdir", None)
    return tmp_path
