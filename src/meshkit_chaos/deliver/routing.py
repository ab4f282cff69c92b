"""Matching of events against notification routes, with an explanation of each match and mismatch."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator
from fnmatch import fnmatchcase
from typing import Final

from msgspec import Struct

from meshkit_chaos.deliver.action import Occasion
from meshkit_chaos.deliver.channels.channel import Channel
from meshkit_chaos.deliver.settings import Route, Routing
from meshkit_chaos.gate.policy import SEVERITIES
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.scenario.names import name_like

TICKETED: Final[frozenset[Occasion]] = frozenset(
    {"first-failure", "still-failing", "changed", "recovered", "environment-dirty", "nightly-missing"}
)
"""The event types that an issue tracker accepts, which are those that have a cause and an end."""
_BRANCH_PREFIX: Final = re.compile(r"^(refs/heads/|(refs/remotes/)?origin/)")


class Topic(Struct, frozen=True, kw_only=True):
    """An event with the attributes that routes match on. ``scenarios`` is empty if it concerns no particular scenario."""

    occasion: Occasion
    scenarios: tuple[PastScenario, ...] = ()
    environment_class: str = ""
    subject: dict[str, str] = {}


class Match(Struct, frozen=True, kw_only=True):
    """The result of matching one route against one event. ``taken``: whether it matches. ``why``: the explanation."""

    route: str
    to: tuple[str, ...]
    taken: bool
    why: str


def matches(routing: Routing, about: Topic) -> tuple[Match, ...]:
    """Match every route against an event."""
    return tuple(match(route, about) for route in routing.routes)


def match(route: Route, about: Topic) -> Match:
    """Match one route against an event, and explain why it does or does not match."""
    lacking = next(_lacking(route, about), "")
    if lacking:
        return Match(route=route.id, to=route.to, taken=False, why=lacking)
    return Match(route=route.id, to=route.to, taken=True, why="; ".join((*_having(route, about), f"route {route.id}")))


def reason(routing: Routing, channel: Channel, about: Topic) -> str:
    """Return why an event is routed to a channel, or "" if it is not."""
    if channel.keeps_tickets and about.occasion not in TICKETED:
        return ""
    taken = [one for one in matches(routing, about) if one.taken and channel.id in one.to]
    return taken[0].why + "".join(f" and {one.route}" for one in taken[1:]) if taken else ""


def weight(severity: str) -> int:
    """Return a number that grows with severity. An unknown severity ranks highest, so that a typo silences nothing."""
    return SEVERITIES.index(severity) if severity in SEVERITIES else len(SEVERITIES)


def _lacking(route: Route, about: Topic) -> Iterator[str]:
    """Yield a description of each condition of a route that an event does not meet."""
    if route.occasions and about.occasion not in route.occasions:
        yield f"the route matches only {', '.join(route.occasions)}"
    for key, pattern in route.subject.items():
        value = about.subject.get(key)
        if value is None:
            yield f"the subject has no label {key}"
        elif not _like(_spellings(key, value), [pattern]):
            yield f"{key} is {value}, not {pattern}"
    if route.environment_class and not fnmatchcase(about.environment_class, route.environment_class):
        yield f"the environment class is {about.environment_class or 'unknown'}, not {route.environment_class}"
    narrowing = [(what, holds) for what, wanted, holds in _conditions(route) if wanted]
    if narrowing and not about.scenarios:
        yield f"the event has no scenario, and the route requires {narrowing[0][0]}"
    for what, holds in narrowing:
        if not any(holds(one) for one in about.scenarios):
            yield f"no scenario in the event has {what}"
    if not any(all(holds(one) for _, holds in narrowing) for one in about.scenarios) and about.scenarios:
        yield "no scenario in the event meets all conditions of the route"


def _spellings(key: str, value: str) -> tuple[str, ...]:
    """Return a label's value and, for a branch, also the name without its prefix.

    Jenkins calls a branch ``origin/main``, and Azure calls it ``refs/heads/main``.
    """
    return (value, _BRANCH_PREFIX.sub("", value)) if key == "branch" else (value,)


def _conditions(route: Route) -> tuple[tuple[str, bool, Callable[[PastScenario], bool]], ...]:
    """Return a route's conditions on scenarios, each as a description, whether it is set, and a predicate."""
    return (
        (
            f"severity {route.severity} or higher",
            bool(route.severity),
            lambda one: weight(one.severity) >= weight(route.severity),
        ),
        (f"an id like {_any(route.scenarios)}", bool(route.scenarios), lambda one: _like([one.scenario], route.scenarios)),
        (f"an owner like {_any(route.owners)}", bool(route.owners), lambda one: _named([one.owner], route.owners)),
        (f"a module like {_any(route.modules)}", bool(route.modules), lambda one: _named(one.modules, route.modules)),
        (f"a tag like {_any(route.tags)}", bool(route.tags), lambda one: _named(one.tags, route.tags)),
    )


def _any(patterns: Iterable[str]) -> str:
    return " or ".join(patterns)


def _like(values: Iterable[str], patterns: Iterable[str]) -> bool:
    """Return whether any value matches any glob pattern, case-sensitively."""
    known = list(patterns)
    return any(fnmatchcase(value, pattern) for value in values for pattern in known)


def _named(names: Iterable[str], patterns: Iterable[str]) -> bool:
    """Return whether any name matches any glob pattern, ignoring differences in spelling such as case."""
    known = list(patterns)
    return any(name_like(name, pattern) for name in names for pattern in known)


def _having(route: Route, about: Topic) -> Iterator[str]:
    """Yield a phrase for each attribute by which an event matched a route, such as its severity or owner."""
    fitting = [one for one in about.scenarios if all(holds(one) for _, wanted, holds in _conditions(route) if wanted)]
    if route.severity and fitting:
        heaviest = max(fitting, key=lambda one: weight(one.severity)).severity
        yield f"severity {heaviest} ≥ {route.severity}"
    if route.owners and fitting:
        yield f"owner {', '.join(sorted({one.owner for one in fitting}))}"
    if route.modules and fitting:
        names = sorted({name for one in fitting for name in one.modules if _named([name], route.modules)})
        yield f"module {', '.join(names)}"
    if route.tags and fitting:
        yield f"tag {', '.join(sorted({tag for one in fitting for tag in one.tags if _named([tag], route.tags)}))}"
    for key in route.subject:
        yield f"{key} {about.subject[key]}"
