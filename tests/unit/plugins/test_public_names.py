"""The modules from which plug-ins import."""

import pkgutil
from importlib import import_module

import pytest

from meshkit_chaos import plugins


@pytest.mark.parametrize("name", [module.name for module in pkgutil.iter_modules(plugins.__path__)])
def test_a_module_has_every_name_that_it_exports(name):
    """These modules only pass on names from other packages, so a rename there would break plug-ins."""
    module = import_module(f"meshkit_chaos.plugins.{name}")
    assert module.__all__
    assert [export for export in module.__all__ if not hasattr(module, export)] == []
