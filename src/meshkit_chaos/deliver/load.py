"""Parsing and linting of the routes file, ``chaos-notify.yaml``, into immutable settings.

The caller reads the file. The result is either the settings with any warnings, or all problems at once. It never contains a
secret: a literal secret is rejected without being shown.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator
from dataclasses import replace
from typing import Annotated, Any, Final, TypeVar

from meshkit_chaos.deliver.channels.table import ChannelText, channel_grammar
from meshkit_chaos.deliver.grammar import LinksText, NotifyText, RouteText, RulesText
from meshkit_chaos.deliver.lint import lint_labels, lint_routing
from meshkit_chaos.deliver.rules import NotifyRules
from meshkit_chaos.deliver.settings import Links, Route, Routing
from meshkit_chaos.errors import Problem
from meshkit_chaos.scenario.admission import Loaded, admitted, loaded, without_echoes
from meshkit_chaos.scenario.findings import At, Findings
from meshkit_chaos.scenario.grammar_marks import Field
from meshkit_chaos.scenario.lint_names import Labels
from meshkit_chaos.scenario.yaml_positions import Node, compose

_SHORTEST_SECRET: Final = 8
Value = TypeVar("Value")


def load_routing(data: bytes, *, path: str, labels: Labels | None = None) -> Loaded[Routing]:
    """Parse and lint a routes file. ``labels``: the owners, modules and tags of the scenarios, if they are known."""
    composed = compose(data, path=path)
    if composed.root is None:
        return loaded(None, composed.problems)
    findings = Findings(path, composed.root)
    grammar = _grammar(composed.root.data, At(findings, ()))
    text, problems = admitted(grammar, composed.root.data, root=composed.root, path=path) if grammar else (None, [])
    value = None
    if text is not None:
        value = _routing(text, path=path, digest=hashlib.sha256(data).hexdigest())
        lint_routing(text, value, at=At(findings, ()))
        lint_labels(value, labels or Labels(), at=At(findings, ()))
    told = (_unquoted(problem, composed.root) for problem in problems)
    return loaded(value, without_echoes(composed, (*told, *findings.problems)))


def _grammar(data: object, at: At) -> type[NotifyText] | None:
    """Return the file's grammar, with the plug-in channels that the file uses; None if one of them cannot be loaded."""
    channel: Any = channel_grammar(data.get("channels") if isinstance(data, dict) else None, at=at.below("channels"))
    if channel is None:
        return None
    if channel is ChannelText:
        return NotifyText
    annotations = {"channels": Annotated[list[channel], Field(min_length=1)]}
    return type(
        "PluginNotifyText", (NotifyText,), {"__annotations__": annotations, "channels": NotifyText.model_fields["channels"]}
    )


def _unquoted(problem: Problem, root: Node) -> Problem:
    """Change an unknown-key problem in a channel to MC405, which hides the source line, if the value may be a secret."""
    channels = root.child("channels")
    if problem.rule != "MC011" or channels is None:
        return problem
    at = (problem.line, problem.column)
    held = next((node for place, node in _keyed(channels) if place == at), None)
    if held is None or not any(len(text) >= _SHORTEST_SECRET for text in _texts(held)):
        return problem
    return replace(problem, rule="MC405", message=f"{problem.message}; its value is not shown, because it may be a secret")


def _keyed(node: Node) -> Iterator[tuple[tuple[int, int], Node]]:
    """Yield the line and column of every mapping key below a YAML node, together with the key's value."""
    children = node.children or ()
    if isinstance(children, dict):
        yield from ((place, children[key]) for key, place in (node.keys or {}).items() if key in children)
    for child in children.values() if isinstance(children, dict) else children:
        yield from _keyed(child)


def _texts(node: Node, key: str = "") -> Iterator[str]:
    """Yield all string values below a YAML node, except the ``env`` and ``file`` values of secret references."""
    if isinstance(node.children, dict):
        for name, child in node.children.items():
            yield from _texts(child, name)
    elif isinstance(node.children, list):
        for child in node.children:
            yield from _texts(child, key)
    elif isinstance(node.data, str) and key not in ("env", "file"):
        yield node.data


def _routing(text: NotifyText, *, path: str, digest: str) -> Routing:
    """Convert a parsed routes file to its settings, with defaults filled in."""
    return Routing(
        path=path,
        digest=digest,
        project=text.project,
        channels=tuple(one.settings() for one in text.channels),
        routes=tuple(_route(one) for one in text.routes),
        owners=tuple(one.settings(name) for name, one in (text.owners or {}).items()),
        rules=_rules(text.rules or RulesText()),
        links=_links(text.links or LinksText()),
        nightly=dict(text.nightly or {}),
    )


def _route(text: RouteText) -> Route:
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


def _rules(text: RulesText) -> NotifyRules:
    """Convert the parsed ``rules`` section to notification rules, with defaults filled in."""
    usual = NotifyRules()
    return NotifyRules(
        storm_at=text.storm_at or usual.storm_at,
        digest_every=_or(text.digest_every, usual.digest_every),
        close_after=text.close_after or usual.close_after,
        reopen_within=_or(text.reopen_within, usual.reopen_within),
        flapping_after=text.flapping_after or usual.flapping_after,
        unproven_after=text.unproven_after or usual.unproven_after,
        expiring_within=_or(text.expiring_within, usual.expiring_within),
    )


def _links(text: LinksText) -> Links:
    """Convert the parsed ``links`` section to link templates."""
    return Links(invocation=text.invocation or "", compare=text.compare or "", dashboard=text.dashboard or "")


def _or(value: Value | None, usual: Value) -> Value:
    """Return the value, or the default if the value is None."""
    return usual if value is None else value
