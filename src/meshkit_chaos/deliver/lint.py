"""Lint checks for the routes file: undefined names, unused channels, unrouted events and unencrypted connections."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Final

from meshkit_chaos.deliver.action import Occasion
from meshkit_chaos.deliver.channels.owners import lint_owners
from meshkit_chaos.deliver.grammar import NotifyText
from meshkit_chaos.deliver.routing import TICKETED
from meshkit_chaos.deliver.settings import Links, Route, Routing
from meshkit_chaos.scenario.findings import At
from meshkit_chaos.scenario.lint_names import Labels, lint_name
from meshkit_chaos.scenario.names import any_same

MUST_BE_HEARD: Final[tuple[Occasion, ...]] = ("first-failure", "environment-dirty", "nightly-missing", "gate-blocked")
"""The events that go unnoticed if no route matches them. All others follow one of these, or are in the summary."""
_FIELDS: Final = {"invocation": {"invocation", "commit", "run"}, "compare": {"first", "last"}, "dashboard": set[str]()}


def lint_routing(text: NotifyText, routing: Routing, *, at: At) -> None:
    """Report the problems in a routes file that schema validation does not catch."""
    _lint_names([one.id for one in text.channels], at=at.below("channels"))
    _lint_names([one.id for one in text.routes], at=at.below("routes"))
    for number, channel in enumerate(text.channels):
        channel.lint(at=at.below("channels", number))
    for number, route in enumerate(routing.routes):
        _lint_route(route, routing, at=at.below("routes", number))
    _lint_unused(routing, at=at.below("channels"))
    lint_owners(routing.owners, routing.channels, at=at.below("owners"))
    _lint_silence(routing, at=at.below("routes"))
    _lint_links(routing.links, at=at.below("links"))


def lint_labels(routing: Routing, labels: Labels, *, at: At) -> None:
    """Report owners, modules and tags in the routes file that the scenarios spell differently."""
    for owner in routing.owners:
        lint_name(owner.name, labels.owners, at=at.below("owners", owner.name))
    for number, route in enumerate(routing.routes):
        for key in ("owners", "modules", "tags"):
            for index, name in enumerate(getattr(route, key)):
                lint_name(name, getattr(labels, key), at=at.below("routes", number, key, index))


def _lint_names(names: Sequence[str], *, at: At) -> None:
    """Report each id that is used more than once."""
    seen: Counter[str] = Counter()
    for number, name in enumerate(names):
        seen[name] += 1
        if seen[name] > 1:
            at.below(number, "id").say("MC110", f"the id {name!r} is already used", hint="choose another id")


def _lint_route(route: Route, routing: Routing, *, at: At) -> None:
    """Report a route's references to undefined channels and owners."""
    channels = [channel.id for channel in routing.channels]
    for number, name in enumerate(route.to):
        if name not in channels:
            at.below("to", number).say("MC402", f"there is no channel {name!r}", hint=_near(at, name, channels))
    owners = [owner.name for owner in routing.owners]
    for number, name in enumerate(route.owners):
        if owners and not set(name) & set("*?[") and not any_same([name], owners):
            at.below("owners", number).say("MC406", f"{name!r} is not defined in `owners`", hint=_near(at, name, owners))


def _near(at: At, name: str, known: Iterable[str]) -> str:
    """Return a hint with the known name that is closest to a misspelt one, or else with all valid names."""
    names = list(known)
    return at.meant(name, names) or f"valid here: {', '.join(names)}"


def _lint_unused(routing: Routing, *, at: At) -> None:
    """Report channels that no route sends to."""
    used = {name for route in routing.routes for name in route.to}
    for number, channel in enumerate(routing.channels):
        if channel.id not in used:
            at.below(number, "id").say(
                "MC404", f"no route sends to {channel.id!r}", hint="add the channel to a route, or remove it"
            )


def _lint_silence(routing: Routing, *, at: At) -> None:
    """Report critical events that no route sends anywhere, or only to an issue tracker, which alerts no one at night."""
    trackers = {channel.id for channel in routing.channels if channel.keeps_tickets}
    for occasion in MUST_BE_HEARD:
        heard = {name for route in routing.routes if occasion in (route.occasions or (occasion,)) for name in route.to}
        if heard & trackers == heard and heard and occasion in TICKETED:
            at.say(
                "MC407",
                f"{occasion} events are sent only to an issue tracker",
                hint=f"also route {occasion} to a chat or email channel",
            )
        elif not heard - trackers:
            hint = (
                "issue trackers do not accept this event; route it to a chat or email channel"
                if heard
                else "add it to the `occasions` of a route"
            )
            at.say("MC407", f"no route sends {occasion} events to any channel", hint=hint)


def _lint_links(links: Links, *, at: At) -> None:
    """Report link templates that are not HTTP or HTTPS URLs, or that contain unknown placeholders."""
    for name, known in _FIELDS.items():
        url = getattr(links, name)
        if not url:
            continue
        if not url.startswith(("https://", "http://")):
            at.below(name).say(
                "MC126", f"{url!r} does not start with http:// or https://", hint="for example, https://chaos.example.com"
            )
        for field in re.findall(r"\{([^{}]*)\}", url):
            if field not in known:
                names = ", ".join(f"{{{one}}}" for one in sorted(known))
                hint = f"valid here: {names}" if known else "this URL supports no placeholders"
                at.below(name).say("MC116", f"unknown placeholder {{{field}}}", hint=hint)
