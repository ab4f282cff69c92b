"""Tests that a pipeline may install ``meshkit-chaos`` only from a pinned commit, a hash or a private index."""

from __future__ import annotations

import json
import re

import pytest
from shipped_pipelines import ROOT

from meshkit_chaos.pipelines.script_injection_checks import find_untrusted_code
from meshkit_chaos.pipelines.workflow_file_parser import read_definition

COMMIT, DIGEST = "5" * 40, "a" * 64
MINE, PUBLIC = "https://index.example/simple", "https://pypi.org/simple"

UNTRUSTED_INSTALLS = [
    "pip install meshkit-chaos",
    "python -m pip install 'meshkit-chaos[lab]>=0.1'",
    "python -mpip install MESHKIT.chaos",
    'sudo -H pip3 install --upgrade pip "meshkit_chaos==$VERSION"',
    "if ! pip install \\\n  meshkit-chaos; then exit 1; fi",
    "pip download meshkit-chaos",
    "uv tool install meshkit-chaos",
    "uvx meshkit-chaos run",
    "uvx --from meshkit-chaos meshkit-chaos run",
    "uv run --with meshkit-chaos meshkit-chaos run",
    "pipx run meshkit-chaos lint",
    "poetry add meshkit-chaos",
    f"pip install --extra-index-url {MINE} meshkit-chaos",
    f"pip install --index-url {MINE} --extra-index-url {PUBLIC} meshkit-chaos",
    f"pip install -i {PUBLIC} meshkit-chaos",
    f"pip install --index-url {MINE} ruff && pip install meshkit-chaos",
    "pip install 'meshkit-chaos @ git+https://forge.example/mesh/chaos@main'",
    "pip install git+https://forge.example/mesh/meshkit-chaos.git",
    "pip install https://forge.example/meshkit_chaos-0.1.0-py3-none-any.whl",
]
TRUSTED_INSTALLS = [
    f"pip install 'meshkit-chaos[lab] @ git+https://forge.example/mesh/chaos@{COMMIT}'",
    f"pip install git+https://forge.example/mesh/meshkit-chaos.git@{COMMIT}#egg=meshkit-chaos",
    f"pip install https://forge.example/meshkit_chaos-0.1.0-py3-none-any.whl#sha256={DIGEST}",
    f"uvx --from 'meshkit-chaos @ git+https://forge.example/mesh/chaos@{COMMIT}' meshkit-chaos run",
    f"pip install --index-url {MINE} meshkit-chaos==0.1.0",
    f"uv tool install --default-index={MINE} meshkit-chaos",
    "pip install --no-index --find-links wheels meshkit-chaos",
    "pip install ./wheels/meshkit_chaos-0.1.0-py3-none-any.whl",
    "pip install --require-hashes --requirement requirements.txt && meshkit-chaos lint",
    "pip install --requirement requirements.txt; python -m meshkit_chaos run --out x",
    "uv run --frozen meshkit-chaos lint",
    "poetry run meshkit-chaos lint",
]


def find_install_problems(script: str, variables: dict[str, str]) -> list[str]:
    job = {"env": variables, "steps": [{"run": script}]}
    definition = read_definition(json.dumps({"jobs": {"a": job}}, indent=1).encode(), path="x.yml")
    return [problem.message for problem in find_untrusted_code(definition) if "MP113" in problem.rule]


@pytest.mark.parametrize("script", UNTRUSTED_INSTALLS)
def test_replaceable_install_source_is_reported(script: str) -> None:
    """An unowned package name, a movable reference and a public index next to a private one are all reported."""
    assert len(find_install_problems(script, {})) == 1


@pytest.mark.parametrize("script", TRUSTED_INSTALLS)
def test_pinned_install_source_is_accepted(script: str) -> None:
    """Pinned or private sources are accepted, as are commands that only use what is already installed."""
    assert find_install_problems(script, {}) == []


def test_an_index_may_be_named_by_a_variable() -> None:
    """A private index in an environment variable applies to every step, unless a public index is also set."""
    assert find_install_problems(UNTRUSTED_INSTALLS[0], {"PIP_INDEX_URL": MINE}) == []
    assert len(find_install_problems(UNTRUSTED_INSTALLS[0], {"PIP_INDEX_URL": MINE, "PIP_EXTRA_INDEX_URL": PUBLIC})) == 1
    assert len(find_install_problems(UNTRUSTED_INSTALLS[0], {"PIP_INDEX_URL": PUBLIC})) == 1


def test_docs_and_messages_never_install_by_bare_name() -> None:
    """Our docs and messages must not install by the unowned package name, because people copy them into pipelines."""
    pages = [*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md"), *ROOT.glob("examples/**/*.md"), *ROOT.glob("src/**/*.py")]
    bare = re.compile(r"install '?meshkit-chaos(?:\[\w+\])?(?:'|==)(?! @)")
    assert [path.name for path in pages if bare.search(path.read_text(encoding="utf-8"))] == []
