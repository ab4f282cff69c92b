"""Comparison of two versions of a scenario, to find where one is less strict than the other.

A relaxation is any change that could let a system pass that would fail the stricter version, such as ``converge-one-leader,
within: 5 s → 60 s``. ``STRICTNESS_RULES`` has a rule for every key, and a test fails for a new key without one. If two values
cannot be ordered, such as two queries or two faults, any change counts, so that a person reviews it.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Final

from msgspec import UNSET, Struct, structs

from meshkit_chaos.base.formatting import format_duration
from meshkit_chaos.base.redaction.redactor import Redactor
from meshkit_chaos.base.redaction.settings import comparable
from meshkit_chaos.faults import CATALOGUE, ParameterValue
from meshkit_chaos.scenario import model as m
from meshkit_chaos.scenario.environment.model import (
    DEFAULT_PAGE_AGE,
    ClientDescription,
    DependencyDescription,
    EnvironmentDescription,
    MetricsSettings,
)
from meshkit_chaos.scenario.environment_kinds.registry import kind_of
from meshkit_chaos.slo import Band, Duration, Indicator, Objective
from meshkit_chaos.slo.probe import ActiveCheck, Probe
from meshkit_chaos.slo.workload import RequestLoad, Workload


class Relaxation(Struct, frozen=True, kw_only=True):
    """One way in which a build's version of a scenario is less strict than the required one.

    ``objective``: the objective whose time limit was raised; empty for any other change.
    """

    sentence: str
    objective: str = ""


StrictnessRule = Callable[[Any, Any], str]
"""A function that describes how a value is less strict than the required one, or returns an empty string."""


def has_limit(objective: Objective) -> bool:
    """Return whether an objective's ``within`` is an upper limit."""
    return objective.type.measures in ("recovery", "loss")


def find_relaxations(required: m.Scenario, actual: m.Scenario) -> tuple[Relaxation, ...]:
    """Return every way in which ``actual`` is less strict than ``required``. Empty if it is at least as strict."""
    required, actual = _without_credentials(required, actual)
    found = [
        Relaxation(sentence=f"{one.id}, within: {change}", objective=one.id)
        for one, other in _pair_by_key(required.objectives, actual.objectives, "id")
        if other is not None and has_limit(one) and (change := _if_increased(one.within, other.within))
    ]
    windows = (  # for other types, a shorter time can be the easier one
        f"{one.id}, within: {change}"
        for one, other in _pair_by_key(required.objectives, actual.objectives, "id")
        if other is not None and not has_limit(one) and (change := _any_change(one.within, other.within))
    )
    rest = (*windows, *_compare_fields(required, actual, ""), *_find_diluted_objectives(required, actual))
    return (*found, *(Relaxation(sentence=change) for change in rest))


def find_environment_relaxations(required: EnvironmentDescription, actual: EnvironmentDescription) -> tuple[Relaxation, ...]:
    """Return every way in which the environment ``actual`` is less strict than ``required``.

    Role checks, metric sources and the way faults are injected affect a verdict as much as the scenario does.
    """
    required = kind_of(required).with_size_of(required, actual)
    required, actual = _without_credentials(required, actual)
    return tuple(Relaxation(sentence=change) for change in _compare_fields(required, actual, "environment"))


def _without_credentials[T: (m.Scenario, EnvironmentDescription)](required: T, actual: T) -> tuple[T, T]:
    """Return two definitions with their credentials masked alike, because a description of a change may quote them."""
    names = getattr(required, "redact", None) or {}
    return Redactor(names=names).settings(comparable(required, actual))


def has_gentler_steps(scenario: m.Scenario, *, than: m.Scenario, ran_in: EnvironmentDescription | None = None) -> bool:
    """Return whether ``scenario`` injects fewer, milder or different faults than the scenario ``than``.

    Step ids are ignored. If ``than`` ran in the environment ``ran_in``, a name that neither of them has counts as renamed.
    """
    old, new = ([structs.replace(step, id="") for step in fault_steps(one.steps)] for one in (than, scenario))
    if ran_in is not None:
        known = {
            *ran_in.roles,
            *ran_in.named_levers,
            *(one.name for one in (*ran_in.members, *ran_in.others, *than.indicators)),
        }
        new = [
            _with_former_names(step, former, known | _strings_in(than.steps)) for former, step in zip(old, new, strict=False)
        ]
    return len(old) > len(new) or any(next(_compare_step(*pair), "") for pair in zip(old, new, strict=False))


def _with_former_names(step: m.FaultStep, former: m.FaultStep, known: set[str]) -> m.FaultStep:
    """Return a step with the ``former`` step's values wherever it names a role, member or action that is not ``known``."""

    def choose(new: Any, old: Any) -> Any:
        return old if old and _strings_in(new) - known else new

    def restore(new: Any, old: Any, *keys: str) -> Any:
        return structs.replace(new, **{key: choose(getattr(new, key), getattr(old, key)) for key in keys})

    target = restore(step.target, former.target, "names", "role", "not_role", "same", "dependency")
    action = {key: choose(value, former.parameters.get(key)) for key, value in step.parameters.items() if key == "name"}
    renamed: m.FaultStep = restore(step, former, "when", "between")
    return structs.replace(renamed, target=target, parameters={**step.parameters, **action})


def _strings_in(value: object) -> set[str]:
    """Return the strings in a part of a scenario, at any depth."""
    if isinstance(value, Struct | tuple):
        return set().union(*map(_strings_in, structs.astuple(value) if isinstance(value, Struct) else value))
    return {value} if isinstance(value, str) else set()


def _find_diluted_objectives(required: m.Scenario, actual: m.Scenario) -> Iterator[str]:
    """Describe the objectives that limit the share of bad time and became easier because faults are held for longer.

    A longer fault is normally stricter, but the same bad period is a smaller share of it.
    """
    before, after = (
        sum(step.hold.ns for step in fault_steps(one.steps) if step.hold is not None) for one in (required, actual)
    )
    shares = [one.id for one in actual.objectives if one.type.measures == "share" and one.allowed.value]
    loads = [one for one in actual.objectives if (one.failed_share and one.failed_share.value) or (one.percentile or 100) < 100]
    shares += [one.id for one in loads]
    baselines = [format_duration(one.steady_state.lasting.ns) for one in (required, actual)]
    if actual.steady_state.lasting > required.steady_state.lasting:
        yield from (f"{one.id}: includes a baseline of {' → '.join(baselines)}" for one in loads if one.during is None)
    if shares and after > before:
        yield f"{', '.join(shares)}: measured over {format_duration(before)} of faults → over {format_duration(after)}"


def fault_steps(steps: Iterable[m.Step]) -> Iterator[m.FaultStep]:
    """Yield all fault steps, including those nested in repeat and parallel steps."""
    for step in steps:
        if isinstance(step, m.FaultStep):
            yield step
        elif isinstance(step, m.RepeatStep):
            yield from fault_steps(step.steps)
        elif isinstance(step, m.ParallelStep):
            yield from (one for branch in step.branches for one in fault_steps(branch))


def _compare_fields(old: Any, new: Any, label: str) -> Iterator[str]:
    """Compare two versions of a part of a scenario field by field, and describe each way in which ``new`` is less strict.

    Each description is prefixed with ``label``. Objects of different types are reported as one change.
    """
    if type(old) is not type(new):
        yield f"{label}: {_format_value(old)} → {_format_value(new)}"
        return
    for name, rule in STRICTNESS_RULES[type(old)].items():
        if change := rule(getattr(old, name), getattr(new, name)):
            key = "class" if name == "class_name" else name
            yield f"{label}, {key}: {change}" if label else f"{key}: {change}"


def _pair_by_key(old: Iterable[Any], new: Iterable[Any], key: str) -> Iterator[tuple[Any, Any]]:
    """Pair each old item with the new item that has the same ``key`` attribute, or with None."""
    others = {getattr(one, key): one for one in new}
    return ((one, others.get(getattr(one, key))) for one in old)


def _ignore_change(old: object, new: object) -> str:
    """Return an empty string, which means that a changed scenario key does not make the scenario less strict.

    This is the rule for keys that do not affect strictness or are compared elsewhere.
    """
    del old, new
    return ""


def _any_change(old: object, new: object) -> str:
    """Return ``old → new`` if a scenario value changed at all, or else an empty string.

    This is the rule for values that cannot be ordered by strictness, so that any change counts as less strict.
    """
    return "" if old == new else f"{_format_value(old)} → {_format_value(new)}"


def _if_increased(old: Any, new: Any) -> str:
    """Describe the change if a limit was raised or removed. Otherwise return an empty string."""
    if new is None:
        return "" if old is None else _any_change(old, new)
    return _any_change(old, new) if old is not None and new > old else ""


def _if_optional_limit_raised(old: Any, new: Any) -> str:
    return _if_increased(*(None if limit is UNSET else limit for limit in (old, new)))


def _if_decreased(old: Any, new: Any) -> str:
    """Describe the change if a value was lowered or removed. Otherwise return an empty string."""
    return _any_change(old, new) if old is not None and (new is None or new < old) else ""


def _if_fewer_targets(old: Any, new: Any) -> str:
    """Return ``old → new`` if the count or share of members that a fault targets was lowered, added or removed.

    Otherwise return an empty string. Without the key, the affected members depend on the rest of the target.
    """
    return _if_decreased(old, new) if old is not None and new is not None else _any_change(old, new)


def _if_names_added(old: Any, new: Any) -> str:
    return ", ".join(f"also {name}" for name in new or () if name not in (old or ()))


def _if_blind_spots_added(old: Any, new: Any) -> str:
    """Describe the newly accepted risks that can hide a failure."""
    return ", ".join(f"with {risk}" for risk in new or () if risk.startswith("unseen-") and risk not in (old or ()))


def _if_items_removed(old: Iterable[Any], new: Iterable[Any]) -> str:
    """Describe the items that were removed from a list. Additional items only make it stricter."""
    present = list(new)
    gone = [one for one in old if one not in present]
    return f"without {', '.join(map(_format_value, gone))}" if gone else ""


def _if_entries_changed(old: Mapping[str, Any], new: Mapping[str, Any]) -> str:
    """Describe the entries of a mapping that were changed or removed. Added entries are ignored."""
    changed = [(name, name in new) for name, value in old.items() if new.get(name) != value]
    return ", ".join(f"a different {name}" if present else f"without {name}" for name, present in changed)


def _without_writes(value: Any) -> Any:
    """Return a probe, a check or a mapping of checks without the key ``writes``, which changes no measurement."""
    if isinstance(value, dict):
        return {name: _without_writes(check) for name, check in value.items()}
    if isinstance(value, Probe):
        return structs.replace(value, check=_without_writes(value.check))
    return structs.replace(value, writes=UNSET) if isinstance(value, ActiveCheck) else value


def _if_members_removed(old: Iterable[Any], new: Iterable[Any]) -> str:
    """Describe the members that were removed.

    The members' commands are ignored because they belong to the build under test, but the number of members does not.
    """
    gone = [one.name for one, other in _pair_by_key(old, new, "name") if other is None]
    return f"without {', '.join(gone)}" if gone else ""


def _if_changed_to(lenient: str) -> StrictnessRule:
    """Return a comparison function that flags a scenario setting as less strict when it changes to ``lenient``."""
    return lambda old, new: _any_change(old, new) if new == lenient else ""


def _compare_items_by(key: str) -> StrictnessRule:
    """Return a function that compares two versions of a list in a scenario, matching entries by the attribute ``key``.

    The function describes the entries that were removed or became less strict.
    """

    def rule(old: Iterable[Any], new: Iterable[Any]) -> str:
        """Describe the list items that were removed or became less strict."""
        changes: list[str] = []
        for item, other in _pair_by_key(old, new, key):
            name = getattr(item, key)
            changes += [f"without {name}"] if other is None else _compare_fields(item, other, name)
        return "; ".join(changes)

    return rule


def _compare_nested(old: Any, new: Any) -> str:
    """Describe how the new version of a nested section of a scenario is less strict, or return an empty string."""
    return "; ".join(_compare_fields(old, new, "")) if old != new else ""


def _compare_steps(old: tuple[m.Step, ...], new: tuple[m.Step, ...]) -> str:
    """Describe how a scenario's new list of steps is less strict than the old one, comparing them in order.

    An inserted step shifts what is measured after which step, so it counts as a change too.
    """
    if [one.id for one in old] != [one.id for one in new]:
        return f"{_format_step_ids(old)} → {_format_step_ids(new)}"
    return "; ".join(change for one, other in zip(old, new, strict=True) for change in _compare_step(one, other))


def _compare_step(old: m.Step, new: m.Step) -> Iterator[str]:
    """Describe each way in which the new version of a scenario step is less strict, including its fault parameters."""
    yield from _compare_fields(old, new, old.id)
    if isinstance(old, m.FaultStep) and isinstance(new, m.FaultStep) and old.fault == new.fault:
        yield from (f"{old.id}, {change}" for change in _compare_fault_parameters(old.fault, old.parameters, new.parameters))


def _compare_fault_parameters(
    fault: str, old: Mapping[str, ParameterValue], new: Mapping[str, ParameterValue]
) -> Iterator[str]:
    """Describe each changed fault parameter, unless the fault catalogue shows that the new value is harsher."""
    known = {parameter.name: parameter for parameter in CATALOGUE[fault].parameters} if fault in CATALOGUE else {}
    for name in dict.fromkeys((*old, *new)):
        parameter = known.get(name)
        before, after = (values.get(name, parameter.default if parameter else None) for values in (old, new))
        if before == after:
            continue
        harder = False
        if parameter is not None and parameter.has_degrees and before is not None and after is not None:
            harder = (parameter.number(after) < parameter.number(before)) == (parameter.gentler == "more")
        if not harder:
            yield f"{name}: {_format_value(before)} → {_format_value(after)}"


def _format_step_ids(steps: tuple[m.Step, ...]) -> str:
    """Format the ids of scenario steps as a comma-separated list, or return "no steps"."""
    return ", ".join(one.id for one in steps) or "no steps"


def _compare_parallel_branches(old: tuple[tuple[m.Step, ...], ...], new: tuple[tuple[m.Step, ...], ...]) -> str:
    """Describe how the new branches of a scenario's parallel step are less strict than the old ones."""
    if len(old) != len(new):
        return f"{len(old)} → {len(new)}"
    return "; ".join(change for one, other in zip(old, new, strict=True) if (change := _compare_steps(one, other)))


def _compare_repeats(old: m.Repeats, new: m.Repeats) -> str:
    """Describe the change if a scenario's new ``repeats`` setting tolerates more failed runs or needs fewer passes."""
    passes = [one.up_to - one.fail_at + 1 for one in (old, new)]
    easier = new.fail_at > old.fail_at or passes[1] < passes[0]
    return f"fails at {old.fail_at} of {old.up_to} → at {new.fail_at} of {new.up_to}" if easier else ""


def _if_threshold_widened(old: Band, new: Band) -> str:
    """Describe the change if the new threshold accepts a value that the old one did not."""
    return "" if old == new or _is_within_threshold(new, old) else f"{old} → {new}"


def _is_within_threshold(new: Band, old: Band) -> bool:
    """Return whether every value that is good under the new threshold is also good under the old one."""
    if old.comparison == "!=":
        return new.comparison != "!=" and new.assess(old.value) == "bad"
    if new.comparison == "==" or new.upper is not None:
        return all(old.assess(end) == "good" for end in (new.value, new.upper) if end is not None)
    if old.upper is not None or new.comparison[0] != old.comparison[0]:
        return False
    further = new.value > old.value if new.comparison[0] == ">" else new.value < old.value
    return further or (new.value == old.value and len(new.comparison) <= len(old.comparison))


def _format_value(value: Any) -> str:
    """Format a scenario value for a human-readable description of a change."""
    if isinstance(value, Duration):
        return format_duration(value.ns)
    if value is None or value is UNSET or value in ((), ""):
        return "none"
    if isinstance(value, tuple):
        return ", ".join(map(_format_value, value))
    if isinstance(value, m.MembersPrerequisite):
        return f"{value.role or 'members'} up {value.up}"
    if isinstance(value, Struct) and not isinstance(value, Band):
        shown = (f"{name} {_format_value(getattr(value, name))}" for name in value.__struct_fields__ if getattr(value, name))
        return " ".join(shown) or type(value).__name__
    return str(value).lower() if isinstance(value, bool) else str(value)


STRICTNESS_RULES: Final[dict[type, dict[str, StrictnessRule]]] = {
    m.Scenario: {
        "id": _ignore_change,
        "title": _ignore_change,
        "description": _ignore_change,
        "tags": _ignore_change,  # labels: see ``scenario_selection``
        "owner": _ignore_change,
        "severity": _ignore_change,
        "modules": _ignore_change,
        "prerequisites": _if_items_removed,
        "steady_state": _compare_nested,
        "indicators": _compare_items_by("name"),
        "steps": _compare_steps,
        "objectives": _compare_items_by("id"),
        "guard_rails": _compare_items_by("indicator"),
        "rollback": _compare_nested,
        "repeats": _compare_repeats,
        "blast_radius": _ignore_change,  # excess faults are rejected, never skipped
        "timeout": _ignore_change,  # a run that times out does not pass
        "spread": _if_decreased,  # a shorter window covers fewer offsets
        "workloads": _compare_items_by("name"),
    },
    Workload: {
        "name": _ignore_change,
        **dict.fromkeys(("model", "operations", "command", "keys", "timeout", "members", "asked_from"), _any_change),
        "requests": _if_entries_changed,
        "clients": _if_decreased,
        "every": _if_increased,
        "load": _compare_nested,
    },
    RequestLoad: {"check": _any_change, "rate": _if_decreased},
    m.SteadyState: {"indicators": _if_items_removed, "lasting": _if_decreased, "within": _if_increased},
    Indicator: {
        "name": _ignore_change,
        "query": _any_change,
        "band": _if_threshold_widened,
        "kind": _any_change,
        "source": _any_change,
        "probe": lambda old, new: _any_change(_without_writes(old), _without_writes(new)),
        "description": _ignore_change,
        "missing": _if_changed_to("skip"),
        "alert": _any_change,
        "pending_for": lambda old, new: _if_increased(old or Duration(0), new or Duration(0)),
        "keep_firing_for": lambda old, new: _if_decreased(old or Duration(0), new or Duration(0)),
    },
    Objective: {
        "id": _ignore_change,
        "form": _any_change,
        "indicator": _any_change,
        "within": _ignore_change,  # reported separately, because an override may accept it
        "settle": _if_decreased,
        "onset_within": _if_decreased,
        "after": _any_change,
        "disturbance": _if_changed_to("optional"),
        "flaps": _if_changed_to("allowed"),
        "pending": _if_changed_to("allowed"),
        "during": _any_change,
        "allowed": _if_increased,
        "tolerate": _any_change,
        "informational": lambda old, new: _any_change(old, new) if new else "",
        **dict.fromkeys(("failed_count", "failed_share", "latency", "factor"), _if_optional_limit_raised),
        "percentile": lambda old, new: _if_decreased(old or None, new or None),
    },
    m.GuardRail: {"indicator": _ignore_change, "bad_for": _if_increased},
    m.Rollback: {
        "within": _if_increased,
        "verify": _if_items_removed,
        "lasting": _ignore_change,
        "workloads": lambda old, new: _if_items_removed(old or (), new or ()),
    },
    m.FaultStep: {
        "id": _ignore_change,
        "fault": _any_change,
        "target": _compare_nested,
        "hold": _if_decreased,
        "parameters": _ignore_change,  # see ``_compare_fault_parameters``
        "when": _any_change,
        "ramp": _any_change,
        "between": _any_change,
        "may_exit": _if_names_added,
    },
    m.Target: {
        **dict.fromkeys(("names", "role", "not_role", "node", "zone", "labels", "same", "dependency"), _any_change),
        **dict.fromkeys(("count", "share"), _if_fewer_targets),
    },
    m.WaitStep: {"id": _ignore_change, "wait": _any_change, "jitter": _any_change},
    m.UntilStep: {
        "id": _ignore_change,
        "until": _any_change,
        "timeout": _if_increased,
        "or_go_on": _any_change,
        "state": _any_change,
    },
    m.RevertStep: {"id": _ignore_change, "revert": _any_change},
    m.ParallelStep: {"id": _ignore_change, "branches": _compare_parallel_branches},
    EnvironmentDescription: {
        **dict.fromkeys(("path", "digest", "name", "logs", "lease", "given", "redact"), _ignore_change),
        **dict.fromkeys(("vars", "joined", "env", "secrets", "binaries", "simulated", "tls"), _ignore_change),  # under test
        **dict.fromkeys(("ready", "stop_within", "lever_timeout"), _ignore_change),  # no verdict without them
        **dict.fromkeys(("network", "clock", "disk", "certificates"), _ignore_change),
        "kind": _any_change,
        "class_name": _any_change,
        "members": _if_members_removed,
        "roles": lambda old, new: _if_entries_changed(_without_writes(old), _without_writes(new)),
        "metrics": _compare_nested,
        "levers": _if_entries_changed,
        "named_levers": _if_entries_changed,
        "observe": _any_change,
        # `fixed_stop_timeout` is ignored as `stop_within` is, and a `context` that was empty only gets pinned.
        "settings": lambda old, new: _if_entries_changed(
            {key: value for key, value in old.items() if value or key != "context"}, {**new, "fixed_stop_timeout": True}
        ),
        "lever_lag": _any_change,
        "clients": lambda old, new: _compare_items_by("name")([one for one in old if not one.once], new),  # setup is under test
        "dependencies": _compare_items_by("name"),
        "membership": _any_change,
        "drain": _any_change,
        "proxies": lambda old, new: _if_entries_changed(old or {}, new or {}),
        "accepted_risks": _if_blind_spots_added,
        "may_exit": _if_names_added,
        # A named old version changes with every release, but the rule that finds the last release must stay.
        "upgrade": lambda old, new: (
            _any_change(old.old.release, new.old.release) if old and new and old.old.release else _ignore_change(old, new)
        ),
    },
    MetricsSettings: {
        "url": _any_change,
        "external": _any_change,
        "job": _any_change,
        "every": _if_increased,  # a short outage can fall between two samples
        # A lower age trusts old pages, and a higher one turns failures into inconclusive runs.
        "page_age": lambda old, new: _any_change(*(DEFAULT_PAGE_AGE if age is UNSET else age for age in (old, new))),
        **dict.fromkeys(("timeout", "names", "exposition"), _ignore_change),
    },
    ClientDescription: {
        "name": _ignore_change,
        **dict.fromkeys(("command", "env", "metrics", "once"), _any_change),
        **dict.fromkeys(("ports", "ready", "user"), _ignore_change),
    },
    DependencyDescription: {
        **dict.fromkeys(("name", "command", "env", "files", "ports", "ready", "user"), _ignore_change),  # under test
        "metrics": _any_change,
    },
    m.RepeatStep: {
        "id": _ignore_change,
        "times": _if_decreased,
        "steps": _compare_steps,
        "every": _if_increased,
        "jitter": _any_change,
    },
}
"""The strictness rule for each key, by type. Types that are only compared whole, such as probes, have no entry."""
