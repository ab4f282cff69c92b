"""Provides the pipeline files that earlier releases generate, by running their code from git."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tempfile
from functools import cache

import pytest
from shipped_pipelines import ROOT

RELEASES = {
    "628ff193": "from shipped_pipelines import render_user_pipelines as render, CLUSTER_SETTINGS as CLUSTERS",
    "134b3bc6": "from shipped import users_files as render, CLUSTERS",
}


def run_earlier_python(release, *arguments):
    """Run Python with a release's source and pipeline test helpers, and return its output."""
    packed = subprocess.run(["git", "archive", release, "src", "tests/pipelines"], cwd=ROOT, capture_output=True, check=False)
    if packed.returncode != 0:
        pytest.skip(f"git has no {release} here: the checkout is shallow, or there is none")
    with tempfile.TemporaryDirectory() as folder:
        subprocess.run(["tar", "-x"], input=packed.stdout, cwd=folder, check=True)
        variables = os.environ | {"PYTHONPATH": "src:tests/pipelines"}
        return subprocess.check_output([sys.executable, *arguments], cwd=folder, env=variables)


@cache
def _render(release):
    script = f"import json; {RELEASES[release]}; print(json.dumps([dict(render()), dict(render(CLUSTERS))]))"
    return json.loads(run_earlier_python(release, "-c", script))


def render_earlier_pipelines(release="628ff193", *, clusters=False):
    """Return a release's GitHub and Azure files, with all options enabled."""
    return dict(_render(release)[clusters])
