"""Explanations, for ``notify preview``, of why each route does or does not match an invocation's events.

The inputs are those of ``decide_notifications``, without the earlier notifications. An event that does not get its own message
yet comes with the reason.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from msgspec import Struct

from meshkit_chaos.deliver.action import Occasion
from meshkit_chaos.deliver.cause_history import cause_history, occurrences
from meshkit_chaos.deliver.routing import Match, Topic, matches
from meshkit_chaos.deliver.settings import Routing
from meshkit_chaos.history.model import HistoryReader, PastInvocation, PastScenario


class Explained(Struct, frozen=True, kw_only=True):
    """One event of an invocation, with the result of matching each route against it.

    ``quiet``: why the event gets no message of its own; empty if it does.
    """

    what: str
    occasion: Occasion
    matches: tuple[Match, ...]
    quiet: str = ""

    @property
    def untold(self) -> bool:
        """Whether the event should get a message, but no route matches it."""
        return not self.quiet and not any(one.taken for one in self.matches)


def explained(
    invocation: PastInvocation, scenarios: Sequence[PastScenario], *, history: HistoryReader, routing: Routing
) -> tuple[Explained, ...]:
    """Match every route against an invocation's events (dirty environments, failures, summary), as if all were new."""
    return tuple(_explained(invocation, sorted(scenarios, key=lambda one: one.scenario), history, routing))


def _explained(
    invocation: PastInvocation, scenarios: Sequence[PastScenario], history: HistoryReader, routing: Routing
) -> Iterator[Explained]:
    """Yield the route matches for each dirty environment, each failure cause, and the nightly summary."""
    for name in sorted({one.environment_class for one in scenarios if one.environment == "dirty"}):
        dirty = tuple(one for one in scenarios if one.environment == "dirty" and one.environment_class == name)
        yield _one(f"{name or 'an environment'} left dirty", "environment-dirty", dirty, invocation, routing)
    for occurrence in occurrences(cause_history(invocation, scenarios, history, nightly=routing.nightly)):
        after = routing.rules.unproven_after
        quiet = (
            f"{occurrence.row} of the {after} consecutive results needed for a notification" if occurrence.quiet(after) else ""
        )
        yield _one(occurrence.cause.words, "first-failure", (occurrence.result,), invocation, routing, quiet=quiet)
    asked = ", ".join(f"{key}={value}" for key, value in routing.nightly.items())
    quiet = (
        ""
        if routing.nightly.items() <= invocation.subject.items()
        else f"this is not a nightly run: it lacks the subject label {asked}"
    )
    yield _one("the nightly run", "summary", tuple(scenarios), invocation, routing, quiet=quiet)


def _one(
    what: str,
    occasion: Occasion,
    scenarios: tuple[PastScenario, ...],
    invocation: PastInvocation,
    routing: Routing,
    *,
    quiet: str = "",
) -> Explained:
    """Match every route against one event. ``quiet`` explains why the event gets no message, if it gets none."""
    known = next((one.environment_class for one in scenarios if one.environment_class), "")
    about = Topic(occasion=occasion, scenarios=scenarios, environment_class=known, subject=invocation.subject)
    return Explained(what=what, occasion=occasion, matches=matches(routing, about), quiet=quiet)
