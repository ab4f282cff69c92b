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
    found = []
    for wanted, used in _pair_by_key(required.objectives, actual.objectives, "id"):
        rule = _if_increased if has_limit(wanted) else _any_change  # for other types, a shorter time can be the easier one
        if used is not None and (change := rule(wanted.within, used.within)):
            found.append(Relaxation(sentence=f"{wanted.id}, within: {change}", objective=wanted.id * has_limit(wanted)))
    rest = (*_compare_fields(required, actual, ""), *_find_diluted_objectives(required, actual))
    return (*found, *(Relaxation(sentence=change) for change in rest))


def find_environment_relaxations(required: EnvironmentDescription, actual: EnvironmentDescription) -> tuple[Relaxation, ...]:
    """Role checks, metric sources and the way faults are injected affect a verdict as much as the scenario does."""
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
        named = (*ran_in.members, *ran_in.others, *than.indicators)
        known = {*ran_in.roles, *ran_in.named_levers, *(one.name for one in named), *_strings_in(than.steps)}
        new = [_with_former_names(step, former, known) for former, step in zip(old, new, strict=False)]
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
    """A longer fault is normally stricter, but the same bad period is a smaller share of it."""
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
    """Describe each way in which a part of a definition became less strict, with ``label`` as the prefix."""
    if type(old) is not type(new):
        yield f"{label}: {_format_value(old)} → {_format_value(new)}"
        return
    for name, rule in STRICTNESS_RULES[type(old)].items():
        if change := rule(getattr(old, name), getattr(new, name)):
            key = "class" if name == "class_name" else name
            yield f"{label}, {key}: {change}" if label else f"{key}: {change}"


def _pair_by_key(old: Iterable[Any], new: Iterable[Any], key: str) -> Iterator[tuple[Any, Any]]:
    others = {getattr(one, key): one for one in new}
    return ((one, others.get(getattr(one, key))) for one in old)


def _any_change(old: object, new: object) -> str:
    return "" if old == new else f"{_format_value(old)} → {_format_value(new)}"


def _if_increased(old: Any, new: Any) -> str:
    if new is None:
        return "" if old is None else _any_change(old, new)
    return _any_change(old, new) if old is not None and new > old else ""


def _if_optional_limit_raised(old: Any, new: Any) -> str:
    return _if_increased(*(None if limit is UNSET else limit for limit in (old, new)))


def _if_decreased(old: Any, new: Any) -> str:
    return _any_change(old, new) if old is not None and (new is None or new < old) else ""


def _if_fewer_targets(old: Any, new: Any) -> str:
    """Without a count or share, the affected members depend on the rest of the target."""
    return _if_decreased(old, new) if old is not None and new is not None else _any_change(old, new)


def _if_names_added(old: Any, new: Any) -> str:
    return ", ".join(f"also {name}" for name in new or () if name not in (old or ()))


def _if_blind_spots_added(old: Any, new: Any) -> str:
    """Describe the newly accepted risks that can hide a failure."""
    return ", ".join(f"with {risk}" for risk in new or () if risk.startswith("unseen-") and risk not in (old or ()))


def _if_items_removed(old: Any, new: Any) -> str:
    """Describe the items that were removed from a list. Additional items only make it stricter."""
    gone = [one for one in old or () if one not in (new or ())]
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
    """The members' commands belong to the build under test, but their number does not."""
    gone = [one.name for one, other in _pair_by_key(old, new, "name") if other is None]
    return f"without {', '.join(gone)}" if gone else ""


def _if_changed_to(lenient: object) -> StrictnessRule:
    return lambda old, new: _any_change(old, new) if new == lenient else ""


def _compare_items_by(key: str) -> StrictnessRule:

    def rule(old: Iterable[Any], new: Iterable[Any]) -> str:
        changes: list[str] = []
        for item, other in _pair_by_key(old, new, key):
            name = getattr(item, key)
            changes += [f"without {name}"] if other is None else _compare_fields(item, other, name)
        return "; ".join(changes)

    return rule


def _compare_nested(old: Any, new: Any) -> str:
    return "; ".join(_compare_fields(old, new, "")) if old != new else ""


def _compare_steps(old: tuple[m.Step, ...], new: tuple[m.Step, ...]) -> str:
    """An inserted step shifts what is measured after which step, so it counts as a change too."""
    if [one.id for one in old] != [one.id for one in new]:
        return " → ".join(", ".join(step.id for step in steps) or "no steps" for steps in (old, new))
    return "; ".join(change for one, other in zip(old, new, strict=True) for change in _compare_step(one, other))


def _compare_step(old: m.Step, new: m.Step) -> Iterator[str]:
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


def _compare_parallel_branches(old: tuple[tuple[m.Step, ...], ...], new: tuple[tuple[m.Step, ...], ...]) -> str:
    if len(old) != len(new):
        return f"{len(old)} → {len(new)}"
    return "; ".join(change for one, other in zip(old, new, strict=True) if (change := _compare_steps(one, other)))


def _compare_repeats(old: m.Repeats, new: m.Repeats) -> str:
    passes = [one.up_to - one.fail_at + 1 for one in (old, new)]
    easier = new.fail_at > old.fail_at or passes[1] < passes[0]
    return f"fails at {old.fail_at} of {old.up_to} → at {new.fail_at} of {new.up_to}" if easier else ""


def _if_threshold_widened(old: Band, new: Band) -> str:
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


def _ignoring(*keys: str) -> dict[str, StrictnessRule]:
    """The rule for keys that do not affect strictness, or that are compared elsewhere."""
    return dict.fromkeys(keys, lambda _old, _new: "")


def _unordered(*keys: str) -> dict[str, StrictnessRule]:
    """The rule for values that cannot be ordered by strictness."""
    return dict.fromkeys(keys, _any_change)


STRICTNESS_RULES: Final[dict[type, dict[str, StrictnessRule]]] = {
    m.Scenario: {
        **_ignoring("id", "title", "description", "tags", "owner", "severity", "modules"),
        **_ignoring("blast_radius", "timeout"),  # excess faults are rejected, and a run that times out does not pass
        "prerequisites": _if_items_removed,
        "steady_state": _compare_nested,
        "indicators": _compare_items_by("name"),
        "steps": _compare_steps,
        "objectives": _compare_items_by("id"),
        "guard_rails": _compare_items_by("indicator"),
        "rollback": _compare_nested,
        "repeats": _compare_repeats,
        "spread": _if_decreased,  # a shorter window covers fewer offsets
        "workloads": _compare_items_by("name"),
    },
    Workload: {
        **_ignoring("name"),
        **_unordered("model", "operations", "command", "keys", "timeout", "members", "asked_from"),
        "requests": _if_entries_changed,
        "clients": _if_decreased,
        "every": _if_increased,
        "load": _compare_nested,
    },
    RequestLoad: {"check": _any_change, "rate": _if_decreased},
    m.SteadyState: {"indicators": _if_items_removed, "lasting": _if_decreased, "within": _if_increased},
    Indicator: {
        **_ignoring("name", "description"),
        **_unordered("query", "kind", "source", "alert"),
        "band": _if_threshold_widened,
        "probe": lambda old, new: _any_change(_without_writes(old), _without_writes(new)),
        "missing": _if_changed_to("skip"),
        "pending_for": lambda old, new: _if_increased(old or Duration(0), new or Duration(0)),
        "keep_firing_for": lambda old, new: _if_decreased(old or Duration(0), new or Duration(0)),
    },
    Objective: {
        **_ignoring("id", "within"),  # a limit is reported separately, because an override may accept it
        **_unordered("form", "indicator", "after", "during", "tolerate"),
        "settle": _if_decreased,
        "onset_within": _if_decreased,
        "disturbance": _if_changed_to("optional"),
        "flaps": _if_changed_to("allowed"),
        "pending": _if_changed_to("allowed"),
        "allowed": _if_increased,
        "informational": _if_changed_to(lenient=True),
        **dict.fromkeys(("failed_count", "failed_share", "latency", "factor"), _if_optional_limit_raised),
        "percentile": lambda old, new: _if_decreased(old or None, new or None),
    },
    m.GuardRail: {**_ignoring("indicator"), "bad_for": _if_increased},
    m.Rollback: {**_ignoring("lasting"), "within": _if_increased, "verify": _if_items_removed, "workloads": _if_items_removed},
    m.FaultStep: {
        **_ignoring("id", "parameters"),  # see ``_compare_fault_parameters``
        **_unordered("fault", "when", "ramp", "between"),
        "target": _compare_nested,
        "hold": _if_decreased,
        "may_exit": _if_names_added,
    },
    m.Target: {
        **_unordered("names", "role", "not_role", "node", "zone", "labels", "same", "dependency"),
        **dict.fromkeys(("count", "share"), _if_fewer_targets),
    },
    m.WaitStep: {**_ignoring("id"), **_unordered("wait", "jitter")},
    m.UntilStep: {**_ignoring("id"), **_unordered("until", "or_go_on", "state"), "timeout": _if_increased},
    m.RevertStep: {**_ignoring("id"), "revert": _any_change},
    m.ParallelStep: {**_ignoring("id"), "branches": _compare_parallel_branches},
    m.RepeatStep: {
        **_ignoring("id"),
        "times": _if_decreased,
        "steps": _compare_steps,
        "every": _if_increased,
        "jitter": _any_change,
    },
    EnvironmentDescription: {
        **_ignoring("path", "digest", "name", "logs", "lease", "given", "redact", "network", "clock", "disk", "certificates"),
        **_ignoring("vars", "joined", "env", "secrets", "binaries", "simulated", "tls"),  # under test
        **_ignoring("ready", "stop_within", "lever_timeout"),  # no verdict without them
        **_unordered("kind", "class_name", "observe", "lever_lag", "membership", "drain"),
        "members": _if_members_removed,
        "roles": lambda old, new: _if_entries_changed(_without_writes(old), _without_writes(new)),
        "metrics": _compare_nested,
        "levers": _if_entries_changed,
        "named_levers": _if_entries_changed,
        # `fixed_stop_timeout` is ignored as `stop_within` is, and a `context` that was empty only gets pinned.
        "settings": lambda old, new: _if_entries_changed(
            {key: value for key, value in old.items() if value or key != "context"}, {**new, "fixed_stop_timeout": True}
        ),
        "clients": lambda old, new: _compare_items_by("name")([one for one in old if not one.once], new),  # setup is under test
        "dependencies": _compare_items_by("name"),
        "proxies": lambda old, new: _if_entries_changed(old or {}, new or {}),
        "accepted_risks": _if_blind_spots_added,
        "may_exit": _if_names_added,
        # A named old version changes with every release, but the rule that finds the last release must stay.
        "upgrade": lambda old, new: _any_change(old.old.release, new.old.release) if old and new and old.old.release else "",
    },
    MetricsSettings: {
        **_ignoring("timeout", "names", "exposition"),
        **_unordered("url", "external", "job"),
        "every": _if_increased,  # a short outage can fall between two samples
        # A lower age trusts old pages, and a higher one turns failures into inconclusive runs.
        "page_age": lambda old, new: _any_change(*(DEFAULT_PAGE_AGE if age is UNSET else age for age in (old, new))),
    },
    ClientDescription: {**_ignoring("name", "ports", "ready", "user"), **_unordered("command", "env", "metrics", "once")},
    # A dependency is under test.
    DependencyDescription: {**_ignoring("name", "command", "env", "files", "ports", "ready", "user"), "metrics": _any_change},
}
"""The strictness rule for each key, by type. Types that are only compared whole, such as probes, have no entry."""
