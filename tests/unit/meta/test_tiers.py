"""The layout of the tests, which docs/development/testing.md describes."""

import re

from tests.support.meta.project_sources import PACKAGE, TESTS, checks
from tests.support.paths import ROOT

MOST_SOAK_TESTS = 30


def test_every_test_file_is_in_a_tier_that_make_runs():
    """A file anywhere else would never run."""
    targets = re.findall(r"^(\w+):", (ROOT / "Makefile").read_text(), re.MULTILINE)
    assert {file.relative_to(TESTS).parts[0] for file in TESTS.rglob("test_*.py")} <= {*targets, "smoke"}


def test_few_tests_are_left_to_the_night():
    """A test that CI does not run soon stops working."""
    soak = [source for source in checks() if source.name.startswith("tests/soak/")]
    assert sum(function.name.startswith("test_") for source in soak for function in source.functions()) <= MOST_SOAK_TESTS


def test_only_the_support_package_is_imported():
    """Tests can then move between tiers, and importing a helper collects no tests."""
    imports = ((source.name, name) for source in checks() for _, name in source.imports())
    assert [(file, name) for file, name in imports if name.startswith("tests.") and not name.startswith("tests.support.")] == []


def test_the_unit_tests_import_every_package():
    """`make test` says nothing about a package that only slower tiers use."""
    unit = (source for source in checks() if source.name.startswith("tests/unit/"))
    imported = {name.split(".")[1] for source in unit for _, name in source.imports() if name.startswith("meshkit_chaos.")}
    assert {path.parent.name for path in PACKAGE.glob("*/__init__.py")} - imported == set()
