"""Tests that a job's token is sent only to the forge that issued it."""

from __future__ import annotations

import os
import re
import subprocess

import pytest
from shipped_pipelines import render_user_pipelines

FILES_WITH_TOKEN = {place: text for place, text in render_user_pipelines().items() if "GIT_CONFIG_VALUE_0" in text}
FORGES = {
    "GITHUB_SERVER_URL": "https://github.example",
    "SYSTEM_COLLECTIONURI": "https://azure.example/acme/",
}
OWN_FORGE_URLS = {"github": "https://github.example/acme/mesh.git", "azure": "https://acme@azure.example/acme/mesh/_git/mesh"}
FOREIGN_URLS = [
    "https://elsewhere.example/acme/mesh.git",
    "https://azure.example/others/mesh",
    "https://github.example.org/a/b",
]


@pytest.mark.parametrize("place", FILES_WITH_TOKEN)
def test_git_sends_the_token_to_its_own_forge_only(place: str) -> None:
    """Real git, configured by the lines before each history command, has the header only for its own forge's URL."""
    lines = {line.strip() for line in FILES_WITH_TOKEN[place].splitlines() if re.search(r"^ +(export )?GIT_CONFIG_", line)}
    script = "\n".join([*sorted(lines, key=lambda line: "export" not in line), "export GIT_CONFIG_VALUE_0"])
    assert len(lines) <= 3

    def header_for(url: str) -> str:
        query = f"{script}\ngit config --get-urlmatch http.extraheader {url}"
        variables = {**os.environ, **FORGES, "TOKEN": "t0k3n", "GIT_CONFIG_GLOBAL": os.devnull, "GIT_CONFIG_SYSTEM": os.devnull}
        return subprocess.run(["bash", "-c", query], env=variables, capture_output=True, text=True, check=False).stdout

    assert header_for(OWN_FORGE_URLS["azure" if "azure" in place else "github"]).startswith("AUTHORIZATION: ")
    assert [header_for(url) for url in FOREIGN_URLS] == ["", "", ""]


@pytest.mark.parametrize("place", FILES_WITH_TOKEN)
def test_no_token_is_on_a_command_line(place: str) -> None:
    """A token on a command line is visible in the process list, so only the shell's built-in `printf` may receive it."""
    for line in FILES_WITH_TOKEN[place].splitlines():
        words = line.partition("<<<")[0]
        assert "$TOKEN" not in words or "GIT_CONFIG_VALUE_0=" in words, line
