"""Whether an edited scenario can still inject the faults with which an earlier version failed."""

from msgspec import structs

from meshkit_chaos.gate.decision.strictness import fault_steps, has_gentler_steps
from meshkit_chaos.plan.targets import requested_target_count
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.model import FaultStep, Scenario, Target


def can_repeat_faults(required: Scenario, failed: Scenario, environment: EnvironmentDescription | None) -> bool:
    """Return whether ``required`` has each fault of ``failed`` or a harder one, in order. It may have further faults."""
    members = tuple(one.name for one in environment.members) if environment is not None else ()

    def covers(new: FaultStep, old: FaultStep) -> bool:
        if _can_select_the_same(new.target, old.target, members):
            new = structs.replace(new, target=old.target)
        edited, original = structs.replace(required, steps=(new,)), structs.replace(failed, steps=(old,))
        return not has_gentler_steps(edited, than=original, ran_in=environment)

    remaining = fault_steps(required.steps)
    return all(any(covers(new, old) for new in remaining) for old in fault_steps(failed.steps))


def _can_select_the_same(new: Target, old: Target, members: tuple[str, ...]) -> bool:
    """Return whether a target, however it is written, may select all the members that another one selected."""
    if (new.role, new.not_role, new.dependency) != (old.role, old.not_role, old.dependency) or not members:
        return False
    if new.placement != old.placement:
        return False
    before, after = set(old.names or members), set(new.names or members)
    return min(requested_target_count(new, len(after)), len(before & after)) >= requested_target_count(old, len(before))
