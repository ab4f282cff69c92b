"""The registry of environment kinds by name. A kind's modules are imported on first use."""

from functools import cache
from importlib import import_module
from types import ModuleType
from typing import TYPE_CHECKING, Any, Final, NamedTuple, cast

from meshkit_chaos.base.entry_points import is_installed, load_plugin
from meshkit_chaos.base.errors import CannotRun

if TYPE_CHECKING:  # a watchdog asks kinds, and loads no grammar
    from meshkit_chaos.scenario.environment.model import EnvironmentDescription
    from meshkit_chaos.scenario.environment_kinds.kind import EnvironmentKind
    from meshkit_chaos.scenario.schema.environment import KindFileFormat


class KindPackages(NamedTuple):
    """The names of the two Python packages that implement a kind of environment, such as ``compose``.

    ``pure`` states its capabilities and file format (``kind.KIND`` and ``document.DOCUMENT``). ``acting`` controls the running
    system (``driver.DRIVER``).
    """

    pure: str
    acting: str


def _built_in_packages(name: str) -> KindPackages:
    return KindPackages(f"meshkit_chaos.scenario.environment_kinds.{name}", f"meshkit_chaos.environments.kinds.{name}")


KINDS: Final = {
    "process": _built_in_packages("process"),
    "simulated": _built_in_packages("simulated"),
    "attached": _built_in_packages("attached"),
    "compose": _built_in_packages("compose"),
    "kubernetes": _built_in_packages("kubernetes"),
}


def is_known_kind(name: str) -> bool:
    """Return whether a kind of environment is built in, or is provided by an installed plug-in. Nothing is imported."""
    return name in KINDS or is_installed("environments", name)


def packages_of_kind(name: str) -> KindPackages:
    """Return the names of the Python packages that implement a kind of environment, such as ``compose``.

    Raises CannotRun for an unknown kind, and PluginError for a broken plug-in.
    """
    if not is_known_kind(name):
        hint = "install its plug-in, or use the version of meshkit-chaos that created it"
        raise CannotRun(f"unknown environment kind {name!r}; expected one of {', '.join(KINDS)}", hint=hint)
    return KINDS.get(name) or _load_plugin_packages(name)


@cache
def _load_plugin_packages(name: str) -> KindPackages:
    """Load the plug-in that provides a kind of environment, and return its package names. Raises PluginError."""

    def check(package: object) -> KindPackages:
        """Verify that a plug-in's package implements a kind of environment, and return its package names.

        Raises an error if a module or attribute is missing, or if the kind runs in virtual time.
        """
        if not isinstance(package, ModuleType):
            raise TypeError(f"expected a package with the modules kind, document and driver, got {type(package).__name__}")
        for module, attribute in (("kind", "KIND"), ("document", "DOCUMENT"), ("driver", "DRIVER")):
            getattr(import_module(f"{package.__name__}.{module}"), attribute)
        if package.kind.KIND.virtual:  # a gate without the plug-in would mistake simulated results for real ones
            raise ValueError("a plug-in environment cannot run in virtual time")
        return KindPackages(package.__name__, package.__name__)

    return load_plugin("environments", name, check)


def kind_of(description: EnvironmentDescription) -> EnvironmentKind:
    """Return the object that states the capabilities of an environment's kind."""
    return cast("EnvironmentKind", import_module(f"{packages_of_kind(description.kind).pure}.kind").KIND)


def file_format_of(name: str) -> KindFileFormat[Any]:
    """Return the schema, builder and linter of the named environment kind."""
    return cast("KindFileFormat[Any]", import_module(f"{packages_of_kind(name).pure}.document").DOCUMENT)


def is_deployed(description: EnvironmentDescription) -> bool:
    """Return whether this tool deploys and tears down the system, instead of attaching to a running one."""
    return kind_of(description).deploys_system(description)


def is_virtual(description: EnvironmentDescription) -> bool:
    """Return whether the environment is simulated, and so runs in virtual time.

    An unknown kind from a later version counts as real, so that its records can still be shown.
    """
    return description.kind in KINDS and kind_of(description).virtual
