"""Building and linting of the parts of an environment file that all environment kinds share."""

from __future__ import annotations

from dataclasses import replace

from meshkit_chaos.scenario.build_levers import built_named_levers, lint_named_levers
from meshkit_chaos.scenario.build_membership import lint_membership
from meshkit_chaos.scenario.build_metrics import built_metrics, built_tls, lint_metrics, lint_tls
from meshkit_chaos.scenario.build_native import lint_binaries
from meshkit_chaos.scenario.checks import lint_check, lint_template
from meshkit_chaos.scenario.environment import (
    EnvironmentDescription,
    Joined,
    SecretSource,
)
from meshkit_chaos.scenario.filling import filled
from meshkit_chaos.scenario.findings import At
from meshkit_chaos.scenario.grammar_environment import EnvironmentText
from meshkit_chaos.scenario.kinds.table import document_of
from meshkit_chaos.scenario.reachable import known_in
from meshkit_chaos.scenario.templates import TemplateValues, references


def built_environment(text: EnvironmentText, *, at: At, path: str, digest: str) -> EnvironmentDescription:
    """Build an environment description from a validated file, and report its lint problems through ``at``.

    The result is usable only if no error was reported.
    """
    shared = filled(
        EnvironmentDescription,
        text,
        path=path,
        digest=digest,
        name=text.name,
        kind=text.kind,
        class_name=text.class_name or text.name,
        members=(),
        joined={name: filled(Joined, found, item=found.item) for name, found in (text.joined or {}).items()},
        ready=text.ready.ready() if text.ready else None,
        roles={name: role.value() for name, role in (text.roles or {}).items()},
        metrics=built_metrics(text.metrics),
        secrets={name: SecretSource(env=found.env, file=found.file) for name, found in (text.secrets or {}).items()},
        tls=built_tls(text.tls),
        named_levers=built_named_levers(text.named_levers),
    )
    document = document_of(text.kind)
    description = document.build(text, shared)
    document.lint(text, description, at)
    lint_tls(description.tls, at=at.below("tls"))
    _lint_templates(text, description, at)
    _lint_checks(text, description, at)
    _lint_secrets(text, at)
    lint_membership(description, at)
    lint_named_levers(description, at)
    lint_binaries(description, at)
    return description


def _lint_templates(text: EnvironmentText, description: EnvironmentDescription, at: At) -> None:
    """Report invalid templates under ``env`` and ``joined``."""
    known = known_in(description)
    for name, value in (text.env or {}).items():
        lint_template(value, at=at.below("env", name), known=known)
    inside = replace(known, joined=frozenset(), secrets=frozenset())
    for name, joined in description.joined.items():
        _lint_joined(joined, description, at=at.below("joined", name), known=inside)


def _lint_joined(joined: Joined, description: EnvironmentDescription, *, at: At, known: TemplateValues) -> None:
    """Check that a ``joined`` entry names existing members, and that its template is valid for all of them."""
    members = {member.name: member for member in description.members}
    for number, name in enumerate(joined.of):
        if name not in members:
            hint = at.meant(name, members) or f"available: {', '.join(members)}"
            return at.below("of", number).say("MC110", f"there is no member {name!r}", hint=hint)
    ports = [frozenset(members[name].ports) for name in joined.of or members]
    return lint_template(
        joined.item, at=at.below("item"), known=replace(known, ports=frozenset.intersection(*ports) if ports else frozenset())
    )


def _lint_checks(text: EnvironmentText, description: EnvironmentDescription, at: At) -> None:
    """Lint the environment's readiness, drain and role checks, and its metrics settings."""
    known = known_in(description)
    if description.ready is not None:
        lint_check(description.ready.check, at=at.below("ready"), known=known)
    if description.drain is not None:
        lint_check(description.drain.check, at=at.below("drain"), known=known)
        if description.drain.until is not None:
            lint_check(description.drain.until, at=at.below("drain", "until"), known=known)
    for name, check in description.roles.items():
        lint_check(check, at=at.below("roles", name), known=known)
    lint_metrics(text.metrics, description, at=at.below("metrics"), known=replace(known, secrets=frozenset()))


def _lint_secrets(text: EnvironmentText, at: At) -> None:
    """Report secrets that share a name with a variable, or are used in values that the results record."""
    secrets = text.secrets or {}
    for name in secrets:
        if name in (text.vars or {}):
            at.below("secrets", name).say(
                "MC129", f"{name} is defined under both `secrets` and `vars`", hint="rename one of them", of_key=True
            )
    for name, default in (text.vars or {}).items():
        if any(reference.startswith("secret.") for reference in references(default)):
            message = "the values of variables are recorded in the results, so a variable cannot contain a secret"
            at.below("vars", name).say("MC129", message, hint="use ${secret.…} directly where the value is needed")
    url = (text.metrics.url if text.metrics is not None else None) or ""
    if any(reference.startswith("secret.") for reference in references(url)):
        hint = "serve the metrics on a separate address that needs no secret"
        at.below("metrics", "url").say(
            "MC129", "the metrics URL is recorded in the results, so it cannot contain a secret", hint=hint
        )
