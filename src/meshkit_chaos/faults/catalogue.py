"""The catalogue of all fault kinds, by name.

Each kind is defined once, in terms of actions, in another module of this package.
"""

import difflib
import re
from collections.abc import Iterator, Mapping
from functools import cache
from types import MappingProxyType
from typing import Final, get_args

from meshkit_chaos.base.entry_points import installed_plugins, is_installed, load_all_plugins, load_plugin
from meshkit_chaos.base.errors import PluginError
from meshkit_chaos.faults.builtin.certificates import CERTIFICATE_FAULTS
from meshkit_chaos.faults.builtin.clocks import CLOCK_FAULTS
from meshkit_chaos.faults.builtin.custom_actions import NAMED_FAULTS
from meshkit_chaos.faults.builtin.network import NETWORK_FAULTS
from meshkit_chaos.faults.builtin.node_drains import DRAIN_FAULTS
from meshkit_chaos.faults.builtin.pressure import PRESSURE_FAULTS
from meshkit_chaos.faults.builtin.processes import PROCESS_FAULTS
from meshkit_chaos.faults.builtin.requests import REQUEST_FAULTS
from meshkit_chaos.faults.builtin.storage import STORAGE_FAULTS
from meshkit_chaos.faults.builtin.upgrade import ROLLOUT, UPGRADE
from meshkit_chaos.faults.guards import guard_plugin_fault
from meshkit_chaos.faults.kind import Fault
from meshkit_chaos.faults.parameters import ParameterType

BUILT_IN_FAULTS: Final[Mapping[str, Fault]] = MappingProxyType(
    {
        fault.kind: fault
        for several in (
            PROCESS_FAULTS,
            (ROLLOUT, UPGRADE),
            NETWORK_FAULTS,
            REQUEST_FAULTS,
            PRESSURE_FAULTS,
            STORAGE_FAULTS,
            CLOCK_FAULTS,
            CERTIFICATE_FAULTS,
            NAMED_FAULTS,
            DRAIN_FAULTS,
        )
        for fault in several
    }
)


class _Catalogue(Mapping[str, Fault]):
    """Faults by kind. A lookup also finds a working plug-in. Iteration yields only the built-in faults."""

    def __getitem__(self, kind: str) -> Fault:
        """Return the built-in or plug-in fault with this name. Raises KeyError if there is none, or its plug-in is broken."""
        fault = BUILT_IN_FAULTS.get(kind) or _plugin_fault(kind)
        if not isinstance(fault, Fault):
            raise KeyError(kind)
        return fault

    def __iter__(self) -> Iterator[str]:
        return iter(BUILT_IN_FAULTS)

    def __len__(self) -> int:
        return len(BUILT_IN_FAULTS)


CATALOGUE: Final[Mapping[str, Fault]] = _Catalogue()


def all_faults() -> dict[str, Fault]:
    """Return the built-in faults and those of all working plug-ins, by kind."""

    def load(kind: str) -> Fault:
        if error := plugin_error(kind):
            raise error
        return CATALOGUE[kind]

    return {**BUILT_IN_FAULTS, **load_all_plugins("faults", load, built_in=BUILT_IN_FAULTS)}


def plugin_error(kind: str) -> PluginError | None:
    """Return the error of the plug-in that provides this fault, if one is installed and cannot be loaded."""
    found = None if kind in BUILT_IN_FAULTS else _plugin_fault(kind)
    return found if isinstance(found, PluginError) else None


@cache
def _plugin_fault(kind: str) -> Fault | PluginError | None:
    """Load the fault with this name from a plug-in. Return its error if it is broken, or None if none is installed."""

    def check(fault: object) -> Fault:
        """Return the object that a plug-in provides if it is a ``Fault`` with the expected name; raise an error otherwise."""
        if not isinstance(fault, Fault):
            raise TypeError(f"expected a meshkit_chaos.faults.Fault, got {type(fault).__name__}")
        if fault.kind != kind:
            raise ValueError(f"the fault's kind is {fault.kind!r}; expected the name of its entry point")
        for field in ("pulls", "undone_by"):
            if isinstance(actions := getattr(fault, field), str):
                raise TypeError(
                    f"`{field}` is the string {actions!r}; expected a tuple of action names, such as ({actions!r},)"
                )
        for parameter in fault.parameters:
            if parameter.type not in (types := get_args(ParameterType)):
                raise ValueError(
                    f"the parameter {parameter.name} has the type {parameter.type!r}; expected one of {', '.join(types)}"
                )
        return guard_plugin_fault(fault)

    try:
        return load_plugin("faults", kind, check) if is_installed("faults", kind) else None
    except PluginError as error:
        return error


_MIN_SIMILARITY: Final = 0.5


def nearest(kind: str) -> str | None:
    """Return the known fault kind that is most similar to ``kind``, or None if none is close.

    A shared word counts for more than similar spelling.
    """
    words = {*re.split(r"[-_ ]", kind.lower())}

    def similarity(known: str) -> tuple[int, float]:
        """Score a known fault name against the misspelt one: by shared words first, and then by similar spelling."""
        common = words & {*known.split("-")}
        return len(common), difflib.SequenceMatcher(None, kind, known).ratio()

    best = max((*CATALOGUE, *installed_plugins("faults", built_in=BUILT_IN_FAULTS)), key=similarity)
    shared_words, ratio = similarity(best)
    return best if shared_words or ratio >= _MIN_SIMILARITY else None
