"""Tests that the documentation agrees with the program: generated pages are current and complete, and links work."""

import re
import tomllib
import xml.etree.ElementTree as ET
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any, get_args, get_type_hints

import click
import pytest

from meshkit_chaos.authoring.packs import find_pack
from meshkit_chaos.base.errors import ChaosError
from meshkit_chaos.ci.pipelines.platforms.parser import read_definition
from meshkit_chaos.cli.app import USAGE
from meshkit_chaos.faults import CATALOGUE
from meshkit_chaos.gate.policy.loader import load_policy
from meshkit_chaos.notify.routes.loader import load_routing
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.loading import LoadResult, load_environment, load_scenarios
from meshkit_chaos.scenario.project.clusters import load_matrix
from meshkit_chaos.scenario.project.loader import load_project
from meshkit_chaos.scenario.testing.loading import load_tests
from meshkit_chaos.slo.promql.supported_subset import AGGREGATIONS, FUNCTIONS
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.model import DIRTY, FAIL, PASS, UNDECIDED
from scripts.docs import generate
from tests.support.docs.documentation import DOCS, Page, list_doc_pages
from tests.support.paths import ROOT

PAGES = {page.name: page for page in list_doc_pages()}
REGISTRY_OR_MACHINE = re.compile(r"localhost|files\.pythonhosted|pypi\.org|simple/|index-url|artifactory", re.IGNORECASE)
ABSOLUTE_PATH = re.compile(r"(?<![\w.$}/:])/(?:home|root|Users|work|tmp|opt|srv|mnt)/")
EXTERNAL_LINK = re.compile(r"^[a-z]+:")


def read_reference_page(name: str) -> str:
    return (DOCS / "reference" / name).read_text(encoding="utf-8")


def test_every_command_and_option_is_documented() -> None:
    """Each command has a section that lists all its options, and each command that is not a group has an example."""
    page = read_reference_page("cli.md")
    for path, command in generate.commands():
        section = page.partition(f"## {path}\n")[2].partition("\n## ")[0]
        assert section, path
        for parameter in command.params:
            if isinstance(parameter, click.Option) and not parameter.hidden:
                assert all(f"`{name}" in section for name in (*parameter.opts, *parameter.secondary_opts)), (
                    f"{path} {parameter.opts}"
                )
        assert "Example:" in section or isinstance(command, click.Group), path


def test_every_event_kind_is_documented() -> None:
    """The journal reference has a section for each kind of event."""
    page = Page(DOCS / "reference" / "journal.md")
    kinds = {kind.__struct_config__.tag for kind in ev.AnyEvent.__args__}
    assert {kind.replace(".", "") for kind in kinds} <= page.anchors()


def test_every_fault_and_function_is_documented() -> None:
    """The reference names every fault in the catalogue and every supported PromQL function."""
    assert set(CATALOGUE) <= Page(DOCS / "reference" / "faults.md").anchors()
    page = read_reference_page("promql.md").partition("## Unsupported functions")[0]
    assert [name for name in AGGREGATIONS | FUNCTIONS if f"`{name}`" not in page] == []


def test_glossary_terms_are_unique_and_used() -> None:
    """Each glossary term has one row and appears on another page of the manual."""
    rows = re.findall(r"^\| ([^|]+) \| ", (DOCS / "background/glossary.md").read_text(encoding="utf-8"), re.MULTILINE)
    words = [word.lower() for row in rows if row != "Term" for word in row.split(", ")]
    assert len(words) > 50
    assert len(words) == len(set(words))
    others = " ".join(page.text for page in PAGES.values() if page.path.name != "glossary.md").lower()
    assert [word for word in words if not re.search(rf"\b{word}", others)] == []


def test_exit_codes_agree_with_the_program() -> None:
    """The reference lists exactly the exit codes that the program uses."""
    used = {PASS, FAIL, UNDECIDED, DIRTY, USAGE, ChaosError.exit_code}
    assert [str(code) for code in sorted(used)] == re.findall(
        r"^\| (\d) \|", read_reference_page("exit-codes.md"), re.MULTILINE
    )


@pytest.mark.parametrize("name", sorted(PAGES))
def test_links_lead_somewhere(name: str) -> None:
    """Every link to a project file or heading has a target."""
    page = PAGES[name]
    for link in page.links():
        if EXTERNAL_LINK.match(link):
            continue
        place, _, anchor = link.partition("#")
        target = (page.path.parent / place).resolve() if place else page.path
        assert target.exists(), f"{name}: {link}"
        assert target.is_relative_to(ROOT), f"{name}: {link}"
        assert not anchor or anchor in Page(target).anchors(), f"{name}: {link}"


PROJECT_PATH = re.compile(r"`((?:src|tests|docs|bench)/[\w./-]*|(?:[a-z]+/)+[a-z_]+\.py)`")


@pytest.mark.parametrize("name", sorted(PAGES))
def test_mentioned_project_paths_exist(name: str) -> None:
    """Every project path that a page mentions exists. A module path may be relative to the package."""
    for place in PROJECT_PATH.findall(PAGES[name].text):
        assert (ROOT / place).exists() or (ROOT / "src" / "meshkit_chaos" / place).exists(), f"{name}: {place}"


def test_mentioned_make_targets_exist() -> None:
    """Every ``make`` target that a page mentions is in the Makefile."""
    mentioned = {target for page in PAGES.values() for target in re.findall(r"(?:^|`)make ([a-z]+)", page.text, re.MULTILINE)}
    known = set(re.findall(r"^([a-z]+):", (ROOT / "Makefile").read_text(encoding="utf-8"), re.MULTILINE))
    assert {"demo", "test", "docs"} <= mentioned <= known


def test_every_page_is_reachable_from_the_readme() -> None:
    """Every page can be reached from the README by following links."""
    seen: set[Path] = set()
    waiting = [ROOT / "README.md"]
    while waiting:
        path = waiting.pop()
        if path in seen or path.suffix != ".md":
            continue
        seen.add(path)
        waiting += [
            (path.parent / link.partition("#")[0]).resolve() for link in Page(path).links() if not EXTERNAL_LINK.match(link)
        ]
    assert {page.path for page in PAGES.values()} - seen == set()


@pytest.mark.parametrize("name", sorted(PAGES))
def test_pages_name_no_machine_and_no_registry(name: str) -> None:
    """No page contains a machine-specific absolute path or the address of a package registry."""
    text = PAGES[name].text
    found = ABSOLUTE_PATH.search(text)
    assert found is None, found
    if not name.endswith("rules.md"):  # its examples show addresses that a scenario must not use
        hosts = REGISTRY_OR_MACHINE.search(text)
        assert hosts is None, hosts


def test_architecture_lists_packages_in_layer_order() -> None:
    """The table of packages gives each package the level that it has in the import contract."""
    contract = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["tool"]["importlinter"]["contracts"]
    layers = next(one for one in contract if one["type"] == "layers")["layers"]
    wanted = {name: str(level) for level, layer in enumerate(reversed(layers), 1) for name in re.findall(r"\w+", layer)}
    documented = {
        name: level for level, name in re.findall(r"^\| (\d+) \| `(\w+)`", PAGES["ARCHITECTURE.md"].text, re.MULTILINE)
    }
    assert documented == wanted


def test_every_environment_kind_and_fault_is_in_the_manual() -> None:
    """The guides to systems and experiments name every environment kind and every fault."""
    guides = "".join(page.text for name, page in PAGES.items() if name.startswith(("docs/systems/", "docs/experiments/")))
    kinds = get_args(get_type_hints(EnvironmentDescription)["kind"])
    assert [name for name in (*kinds, *CATALOGUE) if f"`{name}`" not in guides] == []


def choose_loader(text: str) -> Callable[..., LoadResult[Any]]:
    """Return the loader for a YAML file, based on its top-level keys."""
    kinds = {"tests:": load_tests, "requirements:": load_policy, "routes:": load_routing, "scenarios:": load_scenarios}
    kinds["clusters:"] = load_matrix
    return next((load for key, load in kinds.items() if re.search(rf"^{key}", text, re.MULTILINE)), load_environment)


def test_complete_yaml_examples_lint_clean() -> None:
    """Every YAML block that the manual tells readers to save loads without problems."""
    saved = [
        (page.name, block) for page in PAGES.values() for block in page.blocks() if block.language == "yaml" and block.file
    ]
    assert saved
    for name, block in saved:
        if "\njobs:" in block.text:  # a deliberately flawed pipeline only has to parse
            read_definition(block.text.encode(), path=name)
            continue
        load = load_project if block.file == "chaos-project.yaml" else choose_loader(block.text)
        if load is load_environment:
            packs = re.findall(r"\$ meshkit-chaos init --mesh ([\w-]+)", PAGES[name].text)
            bases = {file: text for pack in packs for file, text in find_pack(pack).read_files().items()}
            bases |= {one.file: one.text for page, one in saved if page == name}
            load = partial(
                load, read_base={f"{name.rpartition('/')[0]}/{file}": text.encode() for file, text in bases.items()}.get
            )
        assert load(block.text.encode(), path=f"{name}:{block.line}").problems == ()


def test_environment_example_in_the_guide_is_valid() -> None:
    """The environment that the guide explains key by key loads without problems."""
    block = next(block for block in PAGES["docs/systems/environments.md"].blocks() if block.language == "yaml")
    assert "my-mesh" in block.text
    assert load_environment(block.text.encode(), path="my-mesh.yaml").problems == ()


@pytest.mark.parametrize("path", sorted((DOCS / "pictures").glob("*.svg")), ids=lambda path: path.name)
def test_diagrams_support_dark_mode_and_screen_readers(path: Path) -> None:
    """Each diagram is well-formed and has a title, a description and colours for dark mode."""
    root = ET.fromstring(path.read_text(encoding="utf-8"))
    assert {"title", "desc"} <= {child.tag.rpartition("}")[2] for child in root}
    assert "prefers-color-scheme: dark" in path.read_text(encoding="utf-8")


@pytest.mark.parametrize("path", sorted((DOCS / "pictures").glob("*.png")), ids=lambda path: path.name)
def test_screenshots_are_small(path: Path) -> None:
    """Each screenshot is smaller than 300 kB."""
    assert path.stat().st_size < 300_000
