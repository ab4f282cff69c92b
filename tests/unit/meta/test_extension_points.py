"""A forgotten step in adding an objective type, a container limit or a CI platform fails one of these tests, or mypy."""

import re
from graphlib import TopologicalSorter
from typing import get_args

import grimp

from meshkit_chaos.ci.pipelines.platforms.registry import PLATFORMS
from meshkit_chaos.cli.release.pipelines import pipelines_command
from meshkit_chaos.environments.kinds.compose.faults.resources import RESOURCES
from meshkit_chaos.environments.kinds.process.impairments.registry import CONDITION_HANDLERS
from meshkit_chaos.faults.builtin.pressure import PRESSURE_FAULTS
from meshkit_chaos.scenario.environment_kinds.process.kind import _REQUIREMENTS
from meshkit_chaos.scenario.environment_kinds.registry import kind_of
from meshkit_chaos.scenario.input_files import load_environment_file
from meshkit_chaos.slo import Form
from tests.support.meta.project_sources import shipped
from tests.support.paths import ROOT


def test_containers_declare_exactly_the_limits_that_they_can_impose():
    """An undeclared limit could never be planned, and a limit without a resource would fail in the middle of a run."""
    path = ROOT / "examples/etcd/etcd-compose.yaml"
    description = load_environment_file(path)
    assert set(kind_of(description).supported_conditions(description)) - {"named-lever", "hit-process"} == set(RESOURCES)


def test_every_condition_that_processes_declare_has_a_handler():
    """The exceptions are implemented with code that all environment kinds share, or that only destroys data."""
    shared = {"hit-process", "named-lever", "proxy-fault", "discard-unsynced", "damage-file"}
    assert set(_REQUIREMENTS) - shared == set(CONDITION_HANDLERS)


def test_every_platform_with_templates_is_registered_and_named_in_the_help():
    """Without this, the tests of each registered platform would silently leave out a new one."""
    assert {folder.name for folder in (ROOT / "src/meshkit_chaos/ci/pipelines/templates").iterdir()} == set(PLATFORMS)
    assert all(platform.title in pipelines_command.help for platform in PLATFORMS.values())


def test_the_manual_lists_every_fault_that_limits_containers():
    """A new limit must appear in the table of faults in containers."""
    names = [fault.kind for fault in PRESSURE_FAULTS if not RESOURCES.keys().isdisjoint(fault.pulls)]
    assert len(names) >= len(RESOURCES)
    assert [name for name in names if f"`{name}`" not in (ROOT / "docs/systems/containers.md").read_text()] == []


def test_no_code_compares_an_objective_type_or_a_platform_with_a_name():
    """A new type or platform would silently take the other branch.

    Use the registered object, or ``match`` with ``assert_never``.
    """
    forms, platforms = "|".join(get_args(Form)), "|".join(PLATFORMS)
    comparison = re.compile(rf'form (==|!=|in|not in) [({{]?"({forms})"|(platform|to) (==|!=|in|not in) [({{]?"({platforms})"')
    assert not [source.name for source in shipped() if comparison.search(source.text)]


def test_there_is_no_import_cycle():
    """Imports inside functions and for type checking count too."""
    graph = grimp.build_graph("meshkit_chaos", cache_dir=None)
    imports = {module: graph.find_modules_directly_imported_by(module) for module in graph.modules}
    TopologicalSorter(imports).prepare()
