"""Find and load plug-ins, which installed packages declare as entry points.

A plug-in is imported only when a file names it or a schema is written, and a broken one cannot make other commands fail.
Callers look up their built-in names first, so a plug-in cannot replace one.
"""

from collections.abc import Callable, Container
from functools import cache
from importlib.metadata import EntryPoint, entry_points
from typing import Any, Literal

from meshkit_chaos.base.errors import PluginError
from meshkit_chaos.base.logs import logger

PluginGroup = Literal["faults", "environments", "channels"]


def is_installed(group: PluginGroup, name: str) -> bool:
    """Return whether an installed package declares a plug-in with this name in the entry point group."""
    return name in _entry_points(group)


def installed_plugins(group: PluginGroup, *, built_in: Container[str]) -> dict[str, str]:
    """Return the package of each usable plug-in, by name. Logs a warning for a plug-in that has a built-in name."""
    packages = {name: " and ".join(map(_describe_package, points)) for name, points in sorted(_entry_points(group).items())}
    for name in (name for name in packages if name in built_in):
        logger.warning(f"warning: the plug-in {name!r} of {packages[name]} is ignored, because that name is built in")
    return {name: package for name, package in packages.items() if name not in built_in}


def load_plugin[T](group: PluginGroup, name: str, check: Callable[[Any], T]) -> T:
    """Import an installed plug-in, validate the imported object with ``check``, and return the result of ``check``.

    Raises PluginError if several packages provide the name, or if the import or the validation fails.
    """
    first, *others = points = _entry_points(group)[name]
    if others:
        packages = " and ".join(map(_describe_package, points))
        raise PluginError(f"the plug-in {name!r} is provided by both {packages}", hint="uninstall all but one of them")
    logger.debug(f"loading the plug-in {name!r} of {_describe_package(first)} from {first.value}")
    try:
        return check(first.load())
    except (Exception, SystemExit) as error:
        logger.debug(f"the plug-in {name!r} failed to load", exc_info=True)
        raise PluginError(
            f"the plug-in {name!r} of {_describe_package(first)} cannot be loaded: {type(error).__name__}: {error}",
            hint="fix or upgrade that package; --verbose prints the traceback",
        ) from error


def load_all_plugins[T](group: PluginGroup, load: Callable[[str], T], *, built_in: Container[str]) -> dict[str, T]:
    """Return the result of ``load`` for the name of each installed plug-in. A broken one is left out, with a warning."""
    loaded = {}
    for name, package in installed_plugins(group, built_in=built_in).items():
        try:
            loaded[name] = load(name)
        except Exception as error:  # noqa: BLE001  # a plug-in's code can raise anything
            logger.warning(f"warning: the plug-in {name!r} of {package} is left out: {error.__cause__ or error}")
    return loaded


@cache
def _entry_points(group: PluginGroup) -> dict[str, list[EntryPoint]]:
    """Return the entry points that installed packages declare for one kind of plug-in, by plug-in name."""
    found: dict[str, list[EntryPoint]] = {}
    for point in entry_points(group=f"meshkit_chaos.{group}"):
        found.setdefault(point.name, []).append(point)
    return found


def _describe_package(point: EntryPoint) -> str:
    """Return the name and version of the package that declares an entry point, or its import path if unknown."""
    return f"{point.dist.name} {point.dist.version}" if point.dist is not None else point.value
