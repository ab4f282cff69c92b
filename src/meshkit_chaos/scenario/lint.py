"""The entry point of scenario linting, and the rules that apply to a scenario as a whole.

Lint checks that valid scenarios make sense, together and in their environment. It executes nothing.
"""

from __future__ import annotations

from collections.abc import Mapping
from itertools import islice

from meshkit_chaos.scenario.build import Draft, with_probes_read
from meshkit_chaos.scenario.build_indicators import MeasuredIndicator, Surroundings
from meshkit_chaos.scenario.checks import lint_check
from meshkit_chaos.scenario.environment import EnvironmentDescription
from meshkit_chaos.scenario.findings import At
from meshkit_chaos.scenario.lint_baseline import lint_baseline
from meshkit_chaos.scenario.lint_clients import lint_clients
from meshkit_chaos.scenario.lint_connect_only import lint_connect_only
from meshkit_chaos.scenario.lint_names import lint_names
from meshkit_chaos.scenario.lint_objectives import lint_objectives, lint_single
from meshkit_chaos.scenario.lint_phases import lint_phases
from meshkit_chaos.scenario.lint_quiet import lint_quiet
from meshkit_chaos.scenario.lint_steps import lint_role, lint_steps
from meshkit_chaos.scenario.model import CheckPrerequisite, FaultStep, MembersPrerequisite
from meshkit_chaos.scenario.refusal import Refuse


def lint_scenarios(
    drafts: list[Draft], *, measured: Mapping[str, MeasuredIndicator], broken: frozenset[str] | None, around: Surroundings
) -> None:
    """Run all lint rules on the scenarios of a file.

    ``broken`` names the indicators that failed validation, or is None if their names are unknown.
    """
    told_of_series: set[str] = set()
    names = dict.fromkeys([*measured, *sorted(broken or ())])
    first: dict[str, Draft] = {}
    for draft in drafts:
        if broken is not None:
            _lint_references(draft, names)
        _lint_itself(draft, first)
        _lint_prerequisites(draft, around)
        lint_baseline(draft, measured, around.environment)
        lint_objectives(draft, measured)
        lint_phases(draft)
        lint_quiet(draft)
        lint_clients(draft, around.environment)
        lint_connect_only(draft)
        lint_single(draft, measured, told_of_series)
        lint_steps(draft, around.environment)
    lint_names(drafts)
    _lint_renamed(drafts)


def _lint_references(draft: Draft, names: Mapping[str, None]) -> None:
    """Report references to indicators that are not defined."""
    for name, at in draft.uses:
        if name not in names:
            hint = at.meant(name, names) or f"known: {', '.join(islice(names, 8)) or 'none'}"
            at.say("MC101", f"unknown indicator {name!r}", hint=hint)


def _lint_itself(draft: Draft, first: dict[str, Draft]) -> None:
    """Report a duplicate scenario id, a missing steady state, and ineffective ``repeats`` settings."""
    scenario = draft.scenario
    same = first.setdefault(scenario.id, draft)
    if same is not draft:
        message = f"two scenarios are called {scenario.id!r}; the first is on line {same.at.below('id').line}"
        draft.at.below("id").say("MC110", message, hint="rename one of them")
    if not scenario.steady_state.indicators and not scenario.quiet:
        hint = "add steady_state: {for: 2s, indicators: […]}, here or under `defaults:`"
        draft.at.below("id").say("MC120", f"scenario {scenario.id} has no steady state", hint=hint)
    if scenario.repeats.fail_at > scenario.repeats.up_to:
        message = (
            f"the scenario can never fail: it needs {scenario.repeats.fail_at} failed runs, but runs at most "
            f"{scenario.repeats.up_to} times"
        )
        draft.place("repeats").say("MC123", message, hint=f"write up_to: {scenario.repeats.fail_at} or more")
    elif scenario.repeats.up_to > 1 and not draft.says("spread") and _strikes(draft):
        message = (
            f"all {scenario.repeats.up_to} runs inject the fault at the same time after the baseline, so they may all hit the "
            "same point of a periodic activity, such as lease renewal"
        )
        draft.place("repeats").say(
            "MC136",
            message,
            hint="write spread: 10s, or your system's longest period, to vary the injection time; 0s keeps it fixed",
        )


def _strikes(draft: Draft) -> bool:
    return any(isinstance(placed.step, FaultStep) for placed in draft.steps)


def _lint_renamed(drafts: list[Draft]) -> None:
    """Report a ``was`` id that another scenario uses or claims, because two scenarios cannot share a history."""
    taken = {draft.scenario.id: draft.at.below("id").line for draft in drafts}
    for draft in drafts:
        if (was := draft.text.was) is None:
            continue
        if was in taken:
            message = (
                f"`was` says that this scenario was renamed from {was!r}, but another scenario uses that id on line "
                f"{taken[was]}; two scenarios cannot share past results"
            )
            draft.at.below("was").say("MC110", message, hint="remove `was` here, or change the id in the other scenario")
        taken.setdefault(was, draft.at.below("was").line)


def _lint_prerequisites(draft: Draft, around: Surroundings) -> None:
    """Report prerequisites with an invalid check, an unknown role or an impossible member count."""
    for number, need in enumerate(draft.scenario.prerequisites):
        at = draft.at.below("prerequisites", number)
        if isinstance(need, CheckPrerequisite):
            lint_check(need.check, at=at.below("check"), known=around.known_templates)
        elif isinstance(need, MembersPrerequisite) and around.environment is not None:
            members = len(around.environment.members)
            if all(need.up.assess(float(count)) == "bad" for count in range(members + 1)):
                message = f"{around.environment.name} has {members} members, so this can never be true"
                at.below("members").say("MC105", message, hint=f'write ">= {members}"')
            if need.role is not None:
                lint_role(need.role, at.below("role"), around.environment)


def lint_plans(drafts: list[Draft], environment: EnvironmentDescription, refuse: Refuse) -> None:
    """Report each reason why the planner would reject a scenario, at the step that causes it."""
    for draft in drafts:
        places = {placed.step.id: placed.at for placed in draft.steps}
        for refusal in refuse(draft.scenario, environment):
            step = places.get(refusal.step.partition(".")[0])  # a repeated step has several plan nodes
            place = draft.at.below("id") if step is None else step.below(refusal.key)
            hint = refusal.hint or "change the scenario, or choose another environment"
            place.say("MC134", f"this cannot run in {environment.name}: {refusal.reason}", hint=hint)


def lint_unused(drafts: list[Draft], measured: Mapping[str, MeasuredIndicator], *, at: At) -> None:
    """Warn about indicators that no scenario uses."""
    used = with_probes_read((name for draft in drafts for name, _ in draft.uses), measured)
    for name in measured:
        if name not in used:
            at.below(name).say("MC114", f"no scenario uses the indicator {name!r}", hint="use it, or delete it", of_key=True)
