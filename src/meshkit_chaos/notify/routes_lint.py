"""Lint checks for the routes file: undefined names, unused channels, unrouted events and unencrypted connections."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Final

from meshkit_chaos.notify.channels.owner_accounts import lint_owners
from meshkit_chaos.notify.delivery_types import Occasion
from meshkit_chaos.notify.route_matching import TICKET_OCCASIONS
from meshkit_chaos.notify.routes_file_yaml_keys import NotifyText
from meshkit_chaos.notify.routing_config_model import LinkTemplates, Route, Routing
from meshkit_chaos.scenario.lint.similar_names import ScenarioLabels, lint_similar_name
from meshkit_chaos.scenario.owner_and_tag_matching import have_common_name
from meshkit_chaos.yaml_loading.problem_collector import Location

CRITICAL_OCCASIONS: Final[tuple[Occasion, ...]] = ("first-failure", "environment-dirty", "nightly-missing", "gate-blocked")
"""The events that go unnoticed if no route matches them. All others follow one of these, or are in the summary."""
_LINK_PLACEHOLDERS: Final = {
    "invocation": {"invocation", "commit", "run"},
    "compare": {"first", "last"},
    "dashboard": set[str](),
}


def lint_routing(text: NotifyText, routing: Routing, *, at: Location) -> None:
    """Report the problems in a notification routes file that schema validation does not catch.

    ``text`` is the parsed file, ``routing`` its settings, and ``at`` the position to which problems are reported.
    """
    _lint_duplicate_ids([one.id for one in text.channels], at=at.child("channels"))
    _lint_duplicate_ids([one.id for one in text.routes], at=at.child("routes"))
    for number, channel in enumerate(text.channels):
        channel.lint(at=at.child("channels", number))
    for number, route in enumerate(routing.routes):
        _lint_route(route, routing, at=at.child("routes", number))
    _lint_unused_channels(routing, at=at.child("channels"))
    lint_owners(routing.owners, routing.channels, at=at.child("owners"))
    _lint_unrouted_events(routing, at=at.child("routes"))
    _lint_links(routing.links, at=at.child("links"))


def lint_labels(routing: Routing, labels: ScenarioLabels, *, at: Location) -> None:
    """Report owners, modules and tags in the routes file that the scenarios spell differently."""
    for owner in routing.owners:
        lint_similar_name(owner.name, labels.owners, at=at.child("owners", owner.name))
    for number, route in enumerate(routing.routes):
        for key in ("owners", "modules", "tags"):
            for index, name in enumerate(getattr(route, key)):
                lint_similar_name(name, getattr(labels, key), at=at.child("routes", number, key, index))


def _lint_duplicate_ids(names: Sequence[str], *, at: Location) -> None:
    """Report a lint error for each channel or route id that is used more than once in the list at the position ``at``."""
    seen: Counter[str] = Counter()
    for number, name in enumerate(names):
        seen[name] += 1
        if seen[name] > 1:
            at.child(number, "id").report("MC110", f"the id {name!r} is already used", hint="choose another id")


def _lint_route(route: Route, routing: Routing, *, at: Location) -> None:
    """Report a route's references to undefined channels and owners."""
    channels = [channel.id for channel in routing.channels]
    for number, name in enumerate(route.to):
        if name not in channels:
            at.child("to", number).report("MC402", f"there is no channel {name!r}", hint=_suggest_name(at, name, channels))
    owners = [owner.name for owner in routing.owners]
    for number, name in enumerate(route.owners):
        if owners and not set(name) & set("*?[") and not have_common_name([name], owners):
            at.child("owners", number).report(
                "MC406", f"{name!r} is not defined in `owners`", hint=_suggest_name(at, name, owners)
            )


def _suggest_name(at: Location, name: str, known: Iterable[str]) -> str:
    """Return a hint with the known name that is closest to a misspelt one, or else with all valid names."""
    names = list(known)
    return at.suggest(name, names) or f"valid here: {', '.join(names)}"


def _lint_unused_channels(routing: Routing, *, at: Location) -> None:
    """Report channels that no route sends to."""
    used = {name for route in routing.routes for name in route.to}
    for number, channel in enumerate(routing.channels):
        if channel.id not in used:
            at.child(number, "id").report(
                "MC404", f"no route sends to {channel.id!r}", hint="add the channel to a route, or remove it"
            )


def _lint_unrouted_events(routing: Routing, *, at: Location) -> None:
    """Report critical events that no route sends anywhere, or only to an issue tracker, which alerts no one at night."""
    trackers = {channel.id for channel in routing.channels if channel.keeps_tickets}
    for occasion in CRITICAL_OCCASIONS:
        targets = {name for route in routing.routes if occasion in (route.occasions or (occasion,)) for name in route.to}
        if targets & trackers == targets and targets and occasion in TICKET_OCCASIONS:
            at.report(
                "MC407",
                f"{occasion} events are sent only to an issue tracker",
                hint=f"also route {occasion} to a chat or email channel",
            )
        elif not targets - trackers:
            hint = (
                "issue trackers do not accept this event; route it to a chat or email channel"
                if targets
                else "add it to the `occasions` of a route"
            )
            at.report("MC407", f"no route sends {occasion} events to any channel", hint=hint)


def _lint_links(links: LinkTemplates, *, at: Location) -> None:
    """Report link templates that are not HTTP or HTTPS URLs, or that contain unknown placeholders."""
    for name, known in _LINK_PLACEHOLDERS.items():
        url = getattr(links, name)
        if not url:
            continue
        if not url.startswith(("https://", "http://")):
            at.child(name).report(
                "MC126", f"{url!r} does not start with http:// or https://", hint="for example, https://chaos.example.com"
            )
        for field in re.findall(r"\{([^{}]*)\}", url):
            if field not in known:
                names = ", ".join(f"{{{one}}}" for one in sorted(known))
                hint = f"valid here: {names}" if known else "this URL supports no placeholders"
                at.child(name).report("MC116", f"unknown placeholder {{{field}}}", hint=hint)
