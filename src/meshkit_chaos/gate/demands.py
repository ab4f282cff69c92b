"""Comparison of two versions of a scenario, to find where one is less strict than the other.

A relaxation is any change that could let a system pass that would fail the stricter version, such as ``converge-one-leader,
within: 5 s → 60 s``. ``STRICTNESS_RULES`` has a rule for every key, and a test fails for a new key without one. If two values
cannot be ordered, such as two queries or two faults, any change counts, so that a person reviews it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Final

from msgspec import Struct, structs

from meshkit_chaos.faults import CATALOGUE, ParameterValue
from meshkit_chaos.judge.phrases import say
from meshkit_chaos.scenario import model as m
from meshkit_chaos.scenario.environment import (
    ClientDescription,
    DependencyDescription,
    EnvironmentDescription,
    Metrics,
)
from meshkit_chaos.slo import Band, Duration, Indicator, Objective


class Easing(Struct, frozen=True, kw_only=True):
    """One way in which a scenario is less strict than required.

    ``objective``: the objective whose time limit was raised; empty for any other change. ``limit``: the required limit in ns,
    or None if the change is not about a time. ``missed``: a run certainly exceeded that limit.
    """

    sentence: str
    objective: str = ""
    limit: int | None = None
    missed: bool = False


class Eased(Struct, frozen=True, kw_only=True):
    """The ways in which a build's scenario is less strict. ``than`` describes where the stricter version is."""

    than: str
    easings: tuple[Easing, ...]
    file: str = ""
    """The scenario file concerned, if several files have the scenario's id."""


Rule = Callable[[Any, Any], str]
"""A function that describes how a value is less strict than the required one, or returns an empty string."""


def easings(stands: m.Scenario, ran: m.Scenario) -> tuple[Easing, ...]:
    """Return every way in which ``actual`` is less strict than ``required``. Empty if it is at least as strict."""
    found = [
        Easing(sentence=f"{one.id}, within: {told}", objective=one.id, limit=one.within.ns if one.within else None)
        for one, other in _paired(stands.objectives, ran.objectives, "id")
        if other is not None and (told := _longer(one.within, other.within))
    ]
    rest = (*_compared(stands, ran, ""), *_diluted(stands, ran))
    return (*found, *(Easing(sentence=told) for told in rest))


def environment_easings(stands: EnvironmentDescription, ran: EnvironmentDescription) -> tuple[Easing, ...]:
    """Return every way in which the environment ``actual`` is less strict than ``required``.

    Role checks, metric sources and the way faults are injected affect a verdict as much as the scenario does.
    """
    return tuple(Easing(sentence=told) for told in _compared(stands, ran, "environment"))


def has_gentler_steps(scenario: m.Scenario, *, than: m.Scenario) -> bool:
    """Return whether a scenario injects different or milder faults than another. Step ids are ignored."""
    old, new = ([structs.replace(step, id="") for step in _faults(one.steps)] for one in (than, scenario))
    return len(old) > len(new) or any(next(_step(*pair), "") for pair in zip(old, new, strict=False))


def _diluted(stands: m.Scenario, ran: m.Scenario) -> Iterator[str]:
    """Describe the ``stay`` objectives that became easier because faults are held for longer.

    A longer fault is normally stricter, but the same bad period is a smaller share of it.
    """
    before, after = (sum(step.hold.ns for step in _faults(one.steps) if step.hold is not None) for one in (stands, ran))
    shares = [one.id for one in ran.objectives if one.type.measures == "share" and one.allowed.value]
    if shares and after > before:
        yield f"{', '.join(shares)}: measured over {say(before)} of faults → over {say(after)}"


def _faults(steps: Iterable[m.Step]) -> Iterator[m.FaultStep]:
    """Yield all fault steps, including those nested in repeat and parallel steps."""
    for step in steps:
        if isinstance(step, m.FaultStep):
            yield step
        elif isinstance(step, m.RepeatStep):
            yield from _faults(step.steps)
        elif isinstance(step, m.ParallelStep):
            yield from (one for branch in step.branches for one in _faults(branch))


def _compared(old: Any, new: Any, about: str) -> Iterator[str]:
    """Compare two objects field by field and describe each relaxation, prefixed with ``label``.

    Objects of different types are reported as one change.
    """
    if type(old) is not type(new):
        yield f"{about}: {_told(old)} → {_told(new)}"
        return
    for name, rule in RULES[type(old)].items():
        if change := rule(getattr(old, name), getattr(new, name)):
            key = "class" if name == "class_name" else name
            yield f"{about}, {key}: {change}" if about else f"{key}: {change}"


def _paired(old: Iterable[Any], new: Iterable[Any], key: str) -> Iterator[tuple[Any, Any]]:
    """Pair each old item with the new item that has the same ``key`` attribute, or with None."""
    others = {getattr(one, key): one for one in new}
    return ((one, others.get(getattr(one, key))) for one in old)


def _free(old: object, new: object) -> str:
    """Report no relaxation, for a key that does not affect strictness or is compared elsewhere."""
    del old, new
    return ""


def _other(old: object, new: object) -> str:
    """Describe any change as a relaxation, for values that cannot be ordered by strictness."""
    return "" if old == new else f"{_told(old)} → {_told(new)}"


def _longer(old: Any, new: Any) -> str:
    """Describe the change if a limit was raised or removed. Otherwise return an empty string."""
    if new is None:
        return "" if old is None else _other(old, new)
    return _other(old, new) if old is not None and new > old else ""


def _shorter(old: Any, new: Any) -> str:
    """Describe the change if a value was lowered or removed. Otherwise return an empty string."""
    return _other(old, new) if old is not None and (new is None or new < old) else ""


def _fewer(old: Any, new: Any) -> str:
    """Describe the change if a target's count or share was lowered, added or removed.

    Without the key, the affected members depend on the rest of the target.
    """
    return _shorter(old, new) if old is not None and new is not None else _other(old, new)


def _kept(old: Iterable[Any], new: Iterable[Any]) -> str:
    """Describe the items that were removed from a list. Additional items only make it stricter."""
    there = list(new)
    gone = [one for one in old if one not in there]
    return f"without {', '.join(map(_told, gone))}" if gone else ""


def _entries(old: Mapping[str, Any], new: Mapping[str, Any]) -> str:
    """Describe the entries of a mapping that were changed or removed. Added entries are ignored."""
    changed = [(name, name in new) for name, value in old.items() if new.get(name) != value]
    return ", ".join(f"a different {name}" if present else f"without {name}" for name, present in changed)


def _all_there(old: Iterable[Any], new: Iterable[Any]) -> str:
    """Describe the members that were removed.

    The members' commands are ignored because they belong to the build under test, but the number of members does not.
    """
    gone = [one.name for one, other in _paired(old, new, "name") if other is None]
    return f"without {', '.join(gone)}" if gone else ""


def _now(word: str) -> Rule:
    """Return a rule that reports a relaxation when a setting changes to the value ``lenient``."""
    return lambda old, new: _other(old, new) if new == word else ""


def _named(key: str) -> Rule:
    """Return a rule that matches list items by ``key`` and reports those that were removed or relaxed."""

    def rule(old: Iterable[Any], new: Iterable[Any]) -> str:
        """Describe the list items that were removed or became less strict."""
        told: list[str] = []
        for one, other in _paired(old, new, key):
            name = getattr(one, key)
            told += [f"without {name}"] if other is None else _compared(one, other, name)
        return "; ".join(told)

    return rule


def _part(old: Any, new: Any) -> str:
    """Describe the relaxations inside a nested object, or return an empty string."""
    return "; ".join(_compared(old, new, "")) if old != new else ""


def _steps(old: tuple[m.Step, ...], new: tuple[m.Step, ...]) -> str:
    """Describe the relaxations between two step lists, compared in order.

    An inserted step shifts what is measured after which step, so it counts as a change too.
    """
    if [one.id for one in old] != [one.id for one in new]:
        return f"{_names(old)} → {_names(new)}"
    return "; ".join(told for one, other in zip(old, new, strict=True) for told in _step(one, other))


def _step(old: m.Step, new: m.Step) -> Iterator[str]:
    """Describe the relaxations between two versions of one step, including its fault parameters."""
    yield from _compared(old, new, old.id)
    if isinstance(old, m.FaultStep) and isinstance(new, m.FaultStep) and old.fault == new.fault:
        yield from (f"{old.id}, {told}" for told in _parameters(old.fault, old.parameters, new.parameters))


def _parameters(fault: str, old: Mapping[str, ParameterValue], new: Mapping[str, ParameterValue]) -> Iterator[str]:
    """Describe each changed fault parameter, unless the fault catalogue shows that the new value is harsher."""
    known = {one.name: one for one in CATALOGUE[fault].parameters} if fault in CATALOGUE else {}
    for name in dict.fromkeys((*old, *new)):
        one = known.get(name)
        before, after = (values.get(name, one.default if one else None) for values in (old, new))
        if before == after:
            continue
        harder = False
        if one is not None and one.has_degrees and before is not None and after is not None:
            harder = (one.number(after) < one.number(before)) == (one.gentler == "more")
        if not harder:
            yield f"{name}: {_told(before)} → {_told(after)}"


def _names(steps: tuple[m.Step, ...]) -> str:
    return ", ".join(one.id for one in steps) or "no steps"


def _branches(old: tuple[tuple[m.Step, ...], ...], new: tuple[tuple[m.Step, ...], ...]) -> str:
    """Describe the relaxations between the branches of two parallel steps."""
    if len(old) != len(new):
        return f"{len(old)} → {len(new)}"
    return "; ".join(told for one, other in zip(old, new, strict=True) if (told := _steps(one, other)))


def _repeats(old: m.Repeats, new: m.Repeats) -> str:
    """Describe the change if the repeat plan tolerates more failures or needs fewer passes."""
    passes = [one.up_to - one.fail_at + 1 for one in (old, new)]
    easier = new.fail_at > old.fail_at or passes[1] < passes[0]
    return f"fails at {old.fail_at} of {old.up_to} → at {new.fail_at} of {new.up_to}" if easier else ""


def _band(old: Band, new: Band) -> str:
    """Describe the change if the new threshold accepts a value that the old one did not."""
    return "" if old == new or _inside(new, old) else f"{old} → {new}"


def _inside(new: Band, old: Band) -> bool:
    """Return whether every value that is good under the new threshold is also good under the old one."""
    if old.comparison == "!=":
        return new.comparison != "!=" and new.assess(old.value) == "bad"
    if new.comparison == "==" or new.upper is not None:
        return all(old.assess(end) == "good" for end in (new.value, new.upper) if end is not None)
    if old.upper is not None or new.comparison[0] != old.comparison[0]:
        return False
    further = new.value > old.value if new.comparison[0] == ">" else new.value < old.value
    return further or (new.value == old.value and len(new.comparison) <= len(old.comparison))


def _told(value: Any) -> str:
    """Format a scenario value for a human-readable description of a change."""
    if isinstance(value, Duration):
        return say(value.ns)
    if value is None or value == ():
        return "none"
    if isinstance(value, tuple):
        return ", ".join(map(_told, value))
    if isinstance(value, m.MembersPrerequisite):
        return f"{value.role or 'members'} up {value.up}"
    if isinstance(value, Struct) and not isinstance(value, Band):
        shown = (f"{name} {_told(getattr(value, name))}" for name in value.__struct_fields__ if getattr(value, name))
        return " ".join(shown) or type(value).__name__
    return str(value).lower() if isinstance(value, bool) else str(value)


RULES: Final[dict[type, dict[str, Rule]]] = {
    m.Scenario: {
        "id": _free,
        "title": _free,
        "description": _free,
        "tags": _free,  # labels: see ``scenario_selection``
        "owner": _free,
        "severity": _free,
        "modules": _free,
        "prerequisites": _kept,
        "steady_state": _part,
        "indicators": _named("name"),
        "steps": _steps,
        "objectives": _named("id"),
        "guard_rails": _named("indicator"),
        "rollback": _part,
        "repeats": _repeats,
        "blast_radius": _free,  # excess faults are rejected, never skipped
        "timeout": _free,  # a run that times out does not pass
        "spread": _shorter,  # a shorter window covers fewer offsets
    },
    m.SteadyState: {"indicators": _kept, "lasting": _shorter, "within": _longer},
    Indicator: {
        "name": _free,
        "query": _other,
        "band": _band,
        "kind": _other,
        "source": _other,
        "probe": _other,
        "description": _free,
        "missing": _now("skip"),
        "alert": _other,
    },
    Objective: {
        "id": _free,
        "form": _other,
        "indicator": _other,
        "within": _free,  # reported separately, because an override may accept it
        "settle": _shorter,
        "onset_within": _shorter,
        "after": _other,
        "disturbance": _now("optional"),
        "flaps": _now("allowed"),
        "during": _other,
        "allowed": _longer,
        "tolerate": _other,
        "informational": lambda old, new: _other(old, new) if new else "",
    },
    m.GuardRail: {"indicator": _free, "bad_for": _longer},
    m.Rollback: {"within": _longer, "verify": _kept},
    m.FaultStep: {
        "id": _free,
        "fault": _other,
        "target": _part,
        "hold": _shorter,
        "parameters": _free,  # see ``_compare_fault_parameters``
        "when": _other,
        "ramp": _other,
        "between": _other,
    },
    m.Target: {
        **dict.fromkeys(("names", "role", "not_role", "same", "dependency"), _other),
        **dict.fromkeys(("count", "share"), _fewer),
    },
    m.WaitStep: {"id": _free, "wait": _other, "jitter": _other},
    m.UntilStep: {"id": _free, "until": _other, "timeout": _longer, "or_go_on": _other, "state": _other},
    m.RevertStep: {"id": _free, "revert": _other},
    m.ParallelStep: {"id": _free, "branches": _branches},
    EnvironmentDescription: {
        **dict.fromkeys(("path", "digest", "name", "logs", "lease", "given"), _free),
        **dict.fromkeys(("vars", "joined", "env", "secrets", "binaries", "simulated", "tls"), _free),  # under test
        **dict.fromkeys(("ready", "stop_within", "lever_timeout"), _free),  # no verdict without them
        **dict.fromkeys(("network", "clock", "disk", "certificates"), _free),
        "kind": _other,
        "class_name": _other,
        "members": _all_there,
        "roles": _entries,
        "metrics": _part,
        "levers": _entries,
        "named_levers": _entries,
        "observe": _other,
        "settings": _entries,
        "lever_lag": _other,
        "clients": _named("name"),
        "dependencies": _named("name"),
        "membership": _other,
        "drain": _other,
    },
    Metrics: {
        "url": _other,
        "external": _other,
        "job": _other,
        **dict.fromkeys(("every", "timeout", "names", "exposition"), _free),  # fewer samples only widen an interval
    },
    ClientDescription: {
        "name": _free,
        **dict.fromkeys(("command", "env", "metrics", "once"), _other),
        **dict.fromkeys(("ports", "ready", "user"), _free),
    },
    DependencyDescription: {
        **dict.fromkeys(("name", "command", "env", "files", "ports", "ready", "user"), _free),  # under test
        "metrics": _other,
    },
    m.RepeatStep: {"id": _free, "times": _shorter, "steps": _steps, "every": _longer, "jitter": _other},
}
"""The strictness rule for each key, by type. Types that are only compared whole, such as probes, have no entry."""
