"""Parsing and linting of the routes file into immutable settings.

The caller reads the file. The result is either the settings with any warnings, or all problems at once. It never contains a
secret: a literal secret is rejected without being shown.
"""

import hashlib
import re
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Annotated, Any, Final

from pydantic import Field, create_model

from meshkit_chaos.base.errors import Problem
from meshkit_chaos.notify.channels.owners import lint_owners
from meshkit_chaos.notify.channels.registry import ChannelText, channel_grammar
from meshkit_chaos.notify.model import Occasion
from meshkit_chaos.notify.routes.matching import TICKET_OCCASIONS
from meshkit_chaos.notify.routes.model import LinkTemplates, Route, Routing
from meshkit_chaos.notify.routes.schema import LinksText, NotifyText, RouteText, RulesText
from meshkit_chaos.notify.routes.settings import NotifyRules
from meshkit_chaos.scenario.lint.similar_names import ScenarioLabels, lint_similar_name
from meshkit_chaos.scenario.owners import have_common_name
from meshkit_chaos.scenario.yaml.parser import YamlNode, parse_yaml
from meshkit_chaos.scenario.yaml.problems import Location, ProblemCollector
from meshkit_chaos.scenario.yaml.validation import (
    LoadResult,
    make_load_result,
    merge_with_yaml_problems,
    validate_against_model,
)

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


_MIN_SECRET_LENGTH: Final = 8


def load_routing(data: bytes, *, path: str, labels: ScenarioLabels | None = None, project: str = "") -> LoadResult[Routing]:
    """Parse and lint a routes file.

    ``labels``: the owners, modules and tags of the scenarios, if they are known. ``project``: the name in the project file.
    """
    composed = parse_yaml(data, path=path)
    if composed.root is None:
        return make_load_result(None, composed.problems)
    findings = ProblemCollector(path, composed.root)
    grammar = _grammar(composed.root.data, Location(findings, ()))
    text, problems = (
        validate_against_model(grammar, composed.root.data, root=composed.root, path=path) if grammar else (None, [])
    )
    if not project and isinstance(composed.root.data, dict) and "project" not in composed.root.data:
        hint = "write project: MeshKit, or set `name` in chaos-project.yaml"
        Location(findings, ()).report("MC012", "the key 'project' is missing", hint=hint)
    value = None
    if text is not None:
        value = _build_routing(text, path=path, digest=hashlib.sha256(data).hexdigest(), project=project)
        lint_routing(text, value, at=Location(findings, ()))
        lint_labels(value, labels or ScenarioLabels(), at=Location(findings, ()))
    masked = (_hide_possible_secret(problem, composed.root) for problem in problems)
    return make_load_result(value, merge_with_yaml_problems(composed, (*masked, *findings.problems)))


def _grammar(data: object, at: Location) -> type[NotifyText] | None:
    """Return the model that validates the notification routes file, extended with the plug-in channels that it uses.

    Returns None, after reporting the error at the position ``at``, if a plug-in cannot be loaded.
    """
    channel: Any = channel_grammar(data.get("channels") if isinstance(data, dict) else None, at=at.child("channels"))
    if channel is None:
        return None
    if channel is ChannelText:
        return NotifyText
    channels: Any = Annotated[list[channel], Field(min_length=1)]
    return create_model("PluginNotifyText", __base__=NotifyText, channels=channels)


def _hide_possible_secret(problem: Problem, root: YamlNode) -> Problem:
    """Keep a lint problem about an unknown key in a channel from showing the key's value, if that may be a secret.

    The problem's rule is changed to MC405, for which the source line is not printed. Other problems are returned unchanged.
    """
    channels = root.child("channels")
    if problem.rule != "MC011" or channels is None:
        return problem
    at = (problem.line, problem.column)
    value = next((node for place, node in _walk_keys(channels) if place == at), None)
    if value is None or not any(len(text) >= _MIN_SECRET_LENGTH for text in _iter_literal_strings(value)):
        return problem
    return replace(problem, rule="MC405", message=f"{problem.message}; its value is not shown, because it may be a secret")


def _walk_keys(node: YamlNode) -> Iterator[tuple[tuple[int, int], YamlNode]]:
    """Yield the line and column of every mapping key below a YAML node, together with the key's value."""
    children = node.children or ()
    if isinstance(children, dict):
        yield from ((position, children[key]) for key, position in (node.keys or {}).items() if key in children)
    for child in children.values() if isinstance(children, dict) else children:
        yield from _walk_keys(child)


def _iter_literal_strings(node: YamlNode, key: str = "") -> Iterator[str]:
    """Yield all string values below a YAML node, except the ``env`` and ``file`` values of secret references."""
    if isinstance(node.children, dict):
        for name, child in node.children.items():
            yield from _iter_literal_strings(child, name)
    elif isinstance(node.children, list):
        for child in node.children:
            yield from _iter_literal_strings(child, key)
    elif isinstance(node.data, str) and key not in ("env", "file"):
        yield node.data


def _build_routing(text: NotifyText, *, path: str, digest: str, project: str) -> Routing:
    """Convert a parsed routes file to its settings, with defaults filled in."""
    return Routing(
        path=path,
        digest=digest,
        project=project or text.project or "",
        channels=tuple(one.settings() for one in text.channels),
        routes=tuple(_build_route(one) for one in text.routes),
        owners=tuple(one.settings(name) for name, one in (text.owners or {}).items()),
        rules=_build_rules(text.rules or RulesText()),
        links=_build_links(text.links or LinksText()),
        nightly=dict(text.nightly or {}),
    )


def _build_route(text: RouteText) -> Route:
    """Convert a parsed route to its settings."""
    return Route(
        id=text.id,
        to=tuple(dict.fromkeys(text.to)),
        occasions=tuple(dict.fromkeys(text.occasions or ())),
        severity=text.severity or "",
        scenarios=tuple(text.scenarios or ()),
        owners=tuple(text.owners or ()),
        modules=tuple(text.modules or ()),
        tags=tuple(text.tags or ()),
        environment_class=text.environment_class or "",
        subject=dict(text.subject or {}),
    )


def _build_rules(text: RulesText) -> NotifyRules:
    """Convert the parsed ``rules`` section to notification rules, with defaults filled in."""
    defaults = NotifyRules()
    return NotifyRules(
        storm_at=text.storm_at or defaults.storm_at,
        digest_every=_or_default(text.digest_every, defaults.digest_every),
        close_after=text.close_after or defaults.close_after,
        reopen_within=_or_default(text.reopen_within, defaults.reopen_within),
        flapping_after=text.flapping_after or defaults.flapping_after,
        unproven_after=text.unproven_after or defaults.unproven_after,
        expiring_within=_or_default(text.expiring_within, defaults.expiring_within),
    )


def _build_links(text: LinksText) -> LinkTemplates:
    """Convert the parsed ``links`` section to link templates."""
    return LinkTemplates(invocation=text.invocation or "", compare=text.compare or "", dashboard=text.dashboard or "")


def _or_default[Value](value: Value | None, default: Value) -> Value:
    """Return the value, or the default if the value is None."""
    return default if value is None else value
