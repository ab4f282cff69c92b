"""Explanations, for ``notify preview``, of why each route does or does not match an invocation's events.

The inputs are those of ``decide_notifications``, without the earlier notifications. An event that does not get its own message
yet comes with the reason.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from msgspec import Struct

from meshkit_chaos.history.data_model import HistoryReader, PastInvocation, PastScenario
from meshkit_chaos.history.timeline import AncestryCheck, unknown_ancestry
from meshkit_chaos.notify.delivery_types import Occasion
from meshkit_chaos.notify.project_jobs import NO_JOBS, ProjectJobs
from meshkit_chaos.notify.recurring_failure_history import CauseHistory, find_occurrences, has_labels, load_cause_history
from meshkit_chaos.notify.route_matching import RoutedEvent, RouteMatch, match_routes
from meshkit_chaos.notify.routing_config_model import Routing


class ExplainedEvent(Struct, frozen=True, kw_only=True):
    """One event of an invocation, with the result of matching each route against it.

    ``quiet``: why the event gets no message of its own; empty if it does.
    """

    what: str
    occasion: Occasion
    matches: tuple[RouteMatch, ...]
    quiet: str = ""

    @property
    def is_unrouted(self) -> bool:
        """Whether the event should get a message, but no route matches it."""
        return not self.quiet and not any(one.taken for one in self.matches)


def explain_routing(
    invocation: PastInvocation,
    scenarios: Sequence[PastScenario],
    *,
    history: HistoryReader,
    routing: Routing,
    is_ancestor: AncestryCheck = unknown_ancestry,
    jobs: ProjectJobs = NO_JOBS,
) -> tuple[ExplainedEvent, ...]:
    """Match every route against an invocation's events (dirty environments, failures, summary), as if all were new."""
    scenarios = sorted(scenarios, key=lambda one: one.scenario)
    past = load_cause_history(invocation, scenarios, history, nightly=routing.nightly, is_ancestor=is_ancestor, jobs=jobs)
    return tuple(_explain_events(invocation, scenarios, past, routing))


def _explain_events(
    invocation: PastInvocation, scenarios: Sequence[PastScenario], past: CauseHistory, routing: Routing
) -> Iterator[ExplainedEvent]:
    """Yield the route matches for each dirty environment, each failure cause, and the nightly summary."""
    for name in sorted({one.environment_class for one in scenarios if one.environment == "dirty"}):
        dirty = tuple(one for one in scenarios if one.environment == "dirty" and one.environment_class == name)
        yield _explain_event(f"{name or 'an environment'} left dirty", "environment-dirty", dirty, invocation, routing)
    for occurrence in find_occurrences(past):
        after = routing.rules.unproven_after
        quiet = (
            f"{occurrence.streak} of the {after} consecutive results needed for a notification"
            if occurrence.quiet(after)
            else ""
        )
        yield _explain_event(occurrence.cause.words, "first-failure", (occurrence.result,), invocation, routing, quiet=quiet)
    labels = ", ".join(f"{key}={value}" for key, value in routing.nightly.items())
    quiet = "" if has_labels(invocation, routing.nightly) else f"this is not a nightly run: it lacks the subject label {labels}"
    yield _explain_event("the nightly run", "summary", tuple(scenarios), invocation, routing, quiet=quiet)


def _explain_event(
    description: str,
    occasion: Occasion,
    scenarios: tuple[PastScenario, ...],
    invocation: PastInvocation,
    routing: Routing,
    *,
    quiet: str = "",
) -> ExplainedEvent:
    """Match every route against one event. ``quiet`` explains why the event gets no message, if it gets none."""
    env_class = next((one.environment_class for one in scenarios if one.environment_class), "")
    event = RoutedEvent(occasion=occasion, scenarios=scenarios, environment_class=env_class, subject=invocation.subject)
    return ExplainedEvent(what=description, occasion=occasion, matches=match_routes(routing, event), quiet=quiet)
