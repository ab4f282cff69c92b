"""Comparison of two versions of an environment file.

An environment file holds two things: the settings of the system under test, which belong to a build, and the tooling that
measures the system and injects faults, which belongs to the scenarios. A run of an old build needs the old settings and the
current tooling.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from msgspec import structs

from meshkit_chaos.gate.scenario_strictness import STRICTNESS_RULES
from meshkit_chaos.json_codec import decode, encode
from meshkit_chaos.redaction.settings import comparable
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription
from meshkit_chaos.text_formatting import format_list

CLASS_KEY: Final = "`class`"
METRIC_NAMES_KEY: Final = "`metrics.names`"
"""Like ``CLASS_KEY``, an entry of ``describe_missing_tooling`` that never requires other system settings."""
_PORT_TEMPLATE: Final = re.compile(r"\.port\.([\w-]+)\}")
_CAPABILITIES: Final = ("network", "clock", "disk", "certificates", "tls")
"""Keys without which some faults or probes are rejected."""
_ONLY_TOOLING: Final = re.compile(r"`(roles|metrics|levers|named_levers|observe|lever_lag|drain|ports|(vars|joined|secrets)\.)")
"""The entries of ``describe_missing_tooling`` that may need an endpoint to be switched on, but change no existing setting."""


class EnvironmentChange(NamedTuple):
    """An environment file that differs between the build (``own``) and the policy's branch (``later``).

    One side is None if the file was added or deleted. The paths differ if it was renamed.
    """

    own: EnvironmentDescription | None
    later: EnvironmentDescription | None


def changed_settings(own: EnvironmentDescription, other: EnvironmentDescription) -> tuple[str, ...]:
    """Return the environment file keys in which ``other`` configures the system under test differently from ``own``.

    Additional members and variables do not count, and neither do the names of ports.
    """
    own, other = _ignoring_port_names(*comparable(own, other))
    changed = [key for key in ("command", "env", "files") if _member_values(own, key) - _member_values(other, key)]
    changed += (key for key in ("env", "simulated") if getattr(own, key) != getattr(other, key))
    for key in ("vars", "joined", "binaries"):
        changed += (f"{key}.{name}" for name, value in getattr(own, key).items() if getattr(other, key).get(name) != value)
    started = {one.name: (one.command, one.env, one.files) for one in other.dependencies}
    changed += (
        f"dependencies.{one.name}" for one in own.dependencies if started.get(one.name) != (one.command, one.env, one.files)
    )
    own_setup, other_setup = ([(one.command, one.env) for one in side.clients if one.once] for side in (own, other))
    changed += ["clients"] * (own_setup != other_setup)
    changed += ["upgrade.to"] * bool(own.upgrade and other.upgrade and own.upgrade.new != other.upgrade.new)
    return tuple(dict.fromkeys(changed))


def without_run_options(ran: EnvironmentDescription, file: EnvironmentDescription) -> EnvironmentDescription:
    """Return a run's environment without what its options changed in ``file``: ``--var`` values, and ``--built`` digests."""
    unpinned = {name for name, one in file.binaries.items() if not one.digest}
    return structs.replace(
        ran,
        vars=ran.vars | {name: file.vars[name] for name in ran.given if name in file.vars},
        binaries={name: structs.replace(one, digest="") if name in unpinned else one for name, one in ran.binaries.items()},
    )


def _pair_ports(first: EnvironmentDescription, second: EnvironmentDescription) -> Iterator[tuple[str, set[str], set[str]]]:
    """Yield the name of each client and dependency, and its port names in both environments. The members have no name."""
    of_first, of_second = ({port for member in one.members for port in member.ports} for one in (first, second))
    yield "", of_first, of_second
    others = {one.name: one for one in second.others}
    yield from ((one.name, set(one.ports), set(others[one.name].ports)) for one in first.others if one.name in others)


def _ignoring_port_names(
    first: EnvironmentDescription, second: EnvironmentDescription
) -> tuple[EnvironmentDescription, EnvironmentDescription]:
    """Return both environments with templates that do not distinguish between the ports that only one of them has."""
    names = {port for _, ports, other_ports in _pair_ports(first, second) for port in ports ^ other_ports}

    def anonymize(environment: EnvironmentDescription) -> EnvironmentDescription:
        text = _PORT_TEMPLATE.sub(lambda found: ".port.}" if found[1] in names else found[0], encode(environment).decode())
        return decode(text, EnvironmentDescription)

    return (anonymize(first), anonymize(second)) if names else (first, second)


def may_need_settings(missing: Iterable[str], own: EnvironmentDescription, other: EnvironmentDescription) -> bool:
    """Return whether copying the ``missing`` keys into the build's file, ``own``, can explain the settings of ``other``.

    More members or a network can require any change. A role or an action can only require additional settings.
    """
    keys = set(missing) - {METRIC_NAMES_KEY, CLASS_KEY}
    return bool(keys) and (not all(map(_ONLY_TOOLING.match, keys)) or _only_adds_settings(own, other))


def _only_adds_settings(own: EnvironmentDescription, other: EnvironmentDescription) -> bool:
    """Return whether ``other`` keeps every argument, variable and configuration line that the members of ``own`` have."""

    def settings(environment: EnvironmentDescription) -> set[object]:
        found: set[object] = {*environment.env.items()}
        for member in environment.members:
            found |= {*member.command, *member.env.items()}
            found |= {(name, line) for name, text in member.files.items() for line in text.splitlines()}
        return found

    own, other = _ignoring_port_names(*comparable(own, other))
    return {"command", "env", "files"}.issuperset(changed_settings(own, other)) and settings(own) <= settings(other)


def _member_values(environment: EnvironmentDescription, key: str) -> set[object]:
    """Return the distinct values that the members of an environment have for ``key``."""
    values = (getattr(member, key) for member in environment.members)
    return {frozenset(value.items()) if isinstance(value, dict) else value for value in values}


def runs_same_programs(first: EnvironmentDescription, second: EnvironmentDescription) -> bool:
    """Return whether two environments run the same programs, whatever their settings."""
    programs = [{member.command[:1] for member in environment.members} for environment in (first, second)]
    return first.kind == second.kind and programs[0] == programs[1]


def describe_missing_tooling(
    required: EnvironmentDescription, own: EnvironmentDescription, scenario_text: str
) -> tuple[str, ...]:
    """List the keys that a build's environment file, ``own``, must copy from the ``required`` version of that file.

    Without them, the scenario file in ``scenario_text`` would not run, or its result would not count for the gate.
    """
    missing = list(dict.fromkeys((*_less_strict_keys(required, own), *_missing_capability_keys(required, own, scenario_text))))
    tooling = (required.roles, required.metrics, required.levers, required.named_levers, required.observe, required.drain)
    copied = repr((*tooling, required.clients, required.membership, [one.metrics for one in required.dependencies]))
    missing += _missing_ports(required, own, scenario_text + copied * bool(missing))
    copies_keys = bool(missing)  # those keys may refer to any of these
    for key, template in (("vars", "var"), ("joined", "joined"), ("secrets", "secret")):
        names = (name for name in getattr(required, key) if name not in getattr(own, key))
        missing += (f"`{key}.{name}`" for name in names if copies_keys or f"${{{template}.{name}" in scenario_text)
    return tuple(missing)


def _missing_ports(required: EnvironmentDescription, own: EnvironmentDescription, text: str) -> Iterator[str]:
    """Yield the ``ports`` keys that a build's environment file, ``own``, must copy because it lacks a port in ``text``.

    The build's commands still refer to any port that the copied key no longer has, so the entry says what to do with those.
    """
    words = set(re.findall(r"[\w-]+", text)) | set(re.findall(r"\w+", text))
    for owner, wanted, present in _pair_ports(required, own):
        added, removed = format_list(sorted(wanted - present)), format_list(sorted(present - wanted))
        if (wanted - present) & words:
            hint = f" (with {added} instead of {removed}: update the references to a renamed port, and keep any other port)"
            yield "`ports`" + f" of {owner}" * bool(owner) + hint * bool(removed)


def _less_strict_keys(required: EnvironmentDescription, own: EnvironmentDescription) -> Iterator[str]:
    """Yield the keys in which a build's environment file, ``own``, is less strict than the ``required`` version."""
    keys = {"class_name": "class", "settings": required.kind}
    for field, rule in STRICTNESS_RULES[EnvironmentDescription].items():
        wanted, present = getattr(required, field), getattr(own, field)
        if not rule(wanted, present):
            continue
        if field in ("members", "dependencies"):  # copying the whole key would replace the build's commands
            names = {one.name for one in present}
            added = [one.name for one in wanted if one.name not in names]
            yield f"the added {field} ({', '.join(added)})" if added else f"`metrics` of the {field}"
        elif field == "clients" and any(one.once for one in (*wanted, *present)):
            yield "the `clients` without `once`"
        else:
            yield f"`{keys.get(field, field)}`"


def _missing_capability_keys(
    required: EnvironmentDescription, own: EnvironmentDescription, scenario_text: str
) -> Iterator[str]:
    """Yield the environment file keys that a scenario file may need, such as ``network``.

    Only keys are yielded that the build's environment file, ``own``, lacks or sets differently from ``required``.
    """
    if not scenario_text:
        return
    yield from (f"`{key}`" for key in _CAPABILITIES if getattr(required, key) and getattr(required, key) != getattr(own, key))
    if required.metrics is not None and own.metrics is not None:
        lacks_names = own.metrics.names and (not required.metrics.names or {*required.metrics.names} - {*own.metrics.names})
        if lacks_names:
            yield METRIC_NAMES_KEY
        if own.metrics.exposition not in ("", required.metrics.exposition):
            yield "`metrics.exposition`"
