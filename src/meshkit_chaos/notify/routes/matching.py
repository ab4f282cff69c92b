"""Matching of events against routes, with the explanations that ``notify preview`` prints."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from fnmatch import fnmatchcase
from typing import Final

from msgspec import Struct, structs

from meshkit_chaos.gate.policy.model import SEVERITIES
from meshkit_chaos.history.model import HistoryReader, PastInvocation, PastScenario
from meshkit_chaos.history.timeline import AncestryCheck, short_branch, unknown_ancestry
from meshkit_chaos.notify.channels.settings import Channel
from meshkit_chaos.notify.decisions.jobs import NO_JOBS, ProjectJobs
from meshkit_chaos.notify.decisions.recurrence import CauseHistory, find_occurrences, has_labels, load_cause_history
from meshkit_chaos.notify.model import Occasion
from meshkit_chaos.notify.routes.model import Route, Routing
from meshkit_chaos.scenario.owners import name_matches_glob

TICKET_OCCASIONS: Final[frozenset[Occasion]] = frozenset(
    {"first-failure", "still-failing", "changed", "recovered", "environment-dirty", "nightly-missing"}
)
"""The event types that an issue tracker accepts, which are those that have a cause and an end."""


class RoutedEvent(Struct, frozen=True, kw_only=True):
    """An event with the attributes that routes match on. ``scenarios`` is empty if it concerns no particular scenario."""

    occasion: Occasion
    scenarios: tuple[PastScenario, ...] = ()
    environment_class: str = ""
    subject: dict[str, str] = {}


class RouteMatch(Struct, frozen=True, kw_only=True):
    """The result of matching one route against one event. ``taken``: whether it matches. ``why``: the explanation."""

    route: str
    to: tuple[str, ...]
    taken: bool
    why: str


def match_routes(routing: Routing, event: RoutedEvent) -> tuple[RouteMatch, ...]:
    """Match every route against an event."""
    return tuple(match_route(route, event) for route in routing.routes)


def match_route(route: Route, event: RoutedEvent) -> RouteMatch:
    """Match one route against an event, and explain why it does or does not match."""
    mismatch = next(_find_mismatches(route, event), "")
    if mismatch:
        return RouteMatch(route=route.id, to=route.to, taken=False, why=mismatch)
    return RouteMatch(
        route=route.id, to=route.to, taken=True, why="; ".join((*_describe_match(route, event), f"route {route.id}"))
    )


def explain_route(routing: Routing, channel: Channel, event: RoutedEvent) -> str:
    """Return a sentence that names the routes which send an event to a notification channel, or "" if none does."""
    if channel.keeps_tickets and event.occasion not in TICKET_OCCASIONS:
        return ""
    matched = [one for one in match_routes(routing, event) if one.taken and channel.id in one.to]
    return matched[0].why + "".join(f" and {one.route}" for one in matched[1:]) if matched else ""


def explain_reply_route(routing: Routing, channel: Channel, event: RoutedEvent, *, opened_by: Occasion) -> str:
    """Explain the route of an event that ends a thread, which the occasion ``opened_by`` opened on the channel.

    A channel that was notified of a problem must also get its resolution, even if the scenario's owner or labels have changed.
    """
    if why := explain_route(routing, channel, event):
        return why
    if explain_route(routing, channel, structs.replace(event, occasion=opened_by)):
        return ""  # the labels still match, so the channel does not want this occasion
    routes = tuple(
        structs.replace(route, severity="", scenarios=(), owners=(), modules=(), tags=())
        for route in routing.routes
        if not route.occasions or opened_by in route.occasions
    )
    why = explain_route(structs.replace(routing, routes=routes), channel, event)
    return why and f"the problem was reported here; {why}"


def severity_rank(severity: str) -> int:
    """Return a number that grows with severity. An unknown severity ranks highest, so that a typo silences nothing."""
    return SEVERITIES.index(severity) if severity in SEVERITIES else len(SEVERITIES)


def _find_mismatches(route: Route, event: RoutedEvent) -> Iterator[str]:
    """Yield a description of each condition of a route that an event does not meet."""
    if route.occasions and event.occasion not in route.occasions:
        yield f"the route matches only {', '.join(route.occasions)}"
    for key, pattern in route.subject.items():
        value = event.subject.get(key)
        if value is None:
            yield f"the subject has no label {key}"
        elif not _matches_any_glob(_label_spellings(key, value), [pattern]):
            yield f"{key} is {value}, not {pattern}"
    if route.environment_class and not fnmatchcase(event.environment_class, route.environment_class):
        yield f"the environment class is {event.environment_class or 'unknown'}, not {route.environment_class}"
    conditions = [(description, holds) for description, wanted, holds in _scenario_conditions(route) if wanted]
    if conditions and not event.scenarios:
        yield f"the event has no scenario, and the route requires {conditions[0][0]}"
    for description, holds in conditions:
        if not any(holds(one) for one in event.scenarios):
            yield f"no scenario in the event has {description}"
    if not any(all(holds(one) for _, holds in conditions) for one in event.scenarios) and event.scenarios:
        yield "no scenario in the event meets all conditions of the route"


def _label_spellings(key: str, value: str) -> tuple[str, ...]:
    """Return a label's value and, for a branch, also the name without its prefix.

    Jenkins calls a branch ``origin/main``, and Azure calls it ``refs/heads/main``.
    """
    return (value, short_branch(value)) if key == "branch" else (value,)


def _scenario_conditions(route: Route) -> tuple[tuple[str, bool, Callable[[PastScenario], bool]], ...]:
    """Return a route's conditions on scenarios, each as a description, whether it is set, and a predicate."""
    return (
        (
            f"severity {route.severity} or higher",
            bool(route.severity),
            lambda one: severity_rank(one.severity) >= severity_rank(route.severity),
        ),
        (
            f"an id like {_join_with_or(route.scenarios)}",
            bool(route.scenarios),
            lambda one: _matches_any_glob([one.scenario], route.scenarios),
        ),
        (
            f"an owner like {_join_with_or(route.owners)}",
            bool(route.owners),
            lambda one: _matches_any_name([one.owner], route.owners),
        ),
        (
            f"a module like {_join_with_or(route.modules)}",
            bool(route.modules),
            lambda one: _matches_any_name(one.modules, route.modules),
        ),
        (f"a tag like {_join_with_or(route.tags)}", bool(route.tags), lambda one: _matches_any_name(one.tags, route.tags)),
    )


def _join_with_or(patterns: Iterable[str]) -> str:
    return " or ".join(patterns)


def _matches_any_glob(values: Iterable[str], patterns: Iterable[str]) -> bool:
    """Return whether any value matches any glob pattern, case-sensitively."""
    globs = list(patterns)
    return any(fnmatchcase(value, pattern) for value in values for pattern in globs)


def _matches_any_name(names: Iterable[str], patterns: Iterable[str]) -> bool:
    """Return whether any name matches any glob pattern, ignoring differences in spelling such as case."""
    globs = list(patterns)
    return any(name_matches_glob(name, pattern) for name in names for pattern in globs)


def _describe_match(route: Route, event: RoutedEvent) -> Iterator[str]:
    """Yield a phrase for each attribute by which an event matched a route, such as its severity or owner."""
    fitting = [one for one in event.scenarios if all(holds(one) for _, wanted, holds in _scenario_conditions(route) if wanted)]
    if route.severity and fitting:
        highest = max(fitting, key=lambda one: severity_rank(one.severity)).severity
        yield f"severity {highest} ≥ {route.severity}"
    if route.owners and fitting:
        yield f"owner {', '.join(sorted({one.owner for one in fitting}))}"
    if route.modules and fitting:
        names = sorted({name for one in fitting for name in one.modules if _matches_any_name([name], route.modules)})
        yield f"module {', '.join(names)}"
    if route.tags and fitting:
        yield f"tag {', '.join(sorted({tag for one in fitting for tag in one.tags if _matches_any_name([tag], route.tags)}))}"
    for key in route.subject:
        yield f"{key} {event.subject[key]}"


# Explanations, for ``notify preview``, of why each route does or does not match an invocation's events.
#
# The inputs are those of ``decide_notifications``, without the earlier notifications. An event that does not get its own
# message yet comes with the reason.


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
