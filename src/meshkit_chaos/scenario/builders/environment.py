"""Build and lint the parts of an environment file that all kinds share, including ``upgrade``."""

from dataclasses import replace

from msgspec import UNSET

from meshkit_chaos.scenario.builders.binaries import lint_binaries
from meshkit_chaos.scenario.builders.members import lint_membership
from meshkit_chaos.scenario.builders.metrics import (
    build_metrics_settings,
    build_tls_files,
    lint_metrics,
    lint_tls,
)
from meshkit_chaos.scenario.environment.model import (
    EnvironmentDescription,
    JoinedTemplate,
    NamedLeverDescription,
    SecretSource,
)
from meshkit_chaos.scenario.environment.settings import RELEASE_TEMPLATES, UNCHANGED, VersionSettings
from meshkit_chaos.scenario.environment_kinds.registry import file_format_of, is_deployed, kind_of
from meshkit_chaos.scenario.lint.checks import lint_check, lint_template
from meshkit_chaos.scenario.lint.template_names import template_names_of
from meshkit_chaos.scenario.schema.environment import EnvironmentText, NamedLeverText, UpgradeText
from meshkit_chaos.scenario.templates import TemplateNames, refers_to_secret, template_references
from meshkit_chaos.scenario.yaml.bindings import build_value
from meshkit_chaos.scenario.yaml.problems import Location


def lint_upgrade(description: EnvironmentDescription, at: Location) -> None:
    """Report versions that are missing, or that this environment cannot run."""
    if (upgrade := description.upgrade) is UNSET:
        return
    if not kind_of(description).version_keys(description):
        hint = "remove it, or add `remove: [upgrade]` if it is inherited"
        at.report("MC122", f"the key 'upgrade' is not supported by kind: {description.kind}", hint=hint, of_key=True)
    elif upgrade.old == upgrade.new:
        at.report("MC122", "the old and the new version are the same", hint="describe the other version under `from` or `to`")
    elif upgrade.old != UNCHANGED and not is_deployed(description):
        message = "`from` cannot be deployed, because this system is already running"
        at.child("from").report("MC122", message, hint="name the new version instead: `to: {image: IMAGE}`", of_key=True)
    elif upgrade.new.release:
        at.child("to", "release").report("MC122", "only the old version can be a release", hint="move `release` to `from`")
    else:
        _lint_version(upgrade.old, description, at.child("from"))
        _lint_version(upgrade.new, description, at.child("to"))


def _lint_version(version: VersionSettings, description: EnvironmentDescription, at: Location) -> None:
    supported = kind_of(description).version_keys(description)
    for key in ("binaries", "vars", "image"):
        if getattr(version, key) and key not in supported:
            message = f"this {description.kind} environment cannot change `{key}` in an upgrade"
            at.child(key).report("MC122", message, hint=f"valid here: {', '.join(supported)}", of_key=True)
            return
    names_image = set(template_references(version.image)) & set(RELEASE_TEMPLATES)
    if version.release and not names_image and (version.image or "binaries" not in supported):
        hint = 'write {release: last, image: "IMAGE:${release.tag}"}'
        at.report("MC122", "`image` does not state which image belongs to the release", hint=hint)
    public = frozenset(name for name, value in description.vars.items() if not refers_to_secret(value))
    known = TemplateNames(member=("environment.dir",), ports=frozenset(), vars=public, joined=frozenset(), secrets=frozenset())
    lint_template(
        version.image, at=at.child("image"), known=replace(known, member=RELEASE_TEMPLATES if version.release else ())
    )
    for key, texts, defined in (("binaries", version.binaries, description.binaries), ("vars", version.vars, description.vars)):
        for name, text in texts.items():
            lint_template(text, at=at.child(key, name), known=known)
            if name not in defined:
                hint = at.suggest(name, defined) or f"define it under the file's own `{key}` first"
                at.child(key, name).report("MC110", f"the environment's `{key}` has no entry {name!r}", hint=hint, of_key=True)


def build_named_levers(texts: dict[str, NamedLeverText] | None) -> dict[str, NamedLeverDescription]:
    """Build the user-defined actions (``named_levers``) of an environment file from their YAML settings, by name."""
    return {name: text.value() for name, text in (texts or {}).items()}


def lint_named_levers(description: EnvironmentDescription, at: Location) -> None:
    """Report invalid ``${…}`` templates and checks in an environment file's user-defined actions (``named_levers``).

    ``at`` is the root of the environment file.
    """
    known = template_names_of(description)
    for name, lever in description.named_levers.items():
        place = at.child("named_levers", name)
        for key, argv in (("do", lever.do), ("undo", lever.undo)):
            for number, argument in enumerate(argv):
                lint_template(argument, at=place.child(key, number), known=known)
        lint_check(lever.check, at=place.child("check"), known=known)


def build_environment_description(text: EnvironmentText, *, at: Location, path: str, digest: str) -> EnvironmentDescription:
    """Build an environment description from a validated file, and report its lint problems through ``at``.

    The result is usable only if no error was reported.
    """
    shared = build_value(
        EnvironmentDescription,
        text,
        path=path,
        digest=digest,
        name=text.name,
        kind=text.kind,
        class_name=text.class_name or text.name,
        members=(),
        joined={name: build_value(JoinedTemplate, found, item=found.item) for name, found in (text.joined or {}).items()},
        ready=text.ready.ready() if text.ready else None,
        roles={name: role.value() for name, role in (text.roles or {}).items()},
        metrics=build_metrics_settings(text.metrics),
        secrets={name: SecretSource(env=found.env, file=found.file) for name, found in (text.secrets or {}).items()},
        redact=text.redact or UNSET,
        tls=build_tls_files(text.tls),
        named_levers=build_named_levers(text.named_levers),
        upgrade=text.upgrade.value() if isinstance(text.upgrade, UpgradeText) else UNSET,  # a plug-in may redefine the key
        may_exit=tuple(text.may_exit or ()) or UNSET,
        accepted_risks=tuple(sorted(set(text.accept_risks or ()))) or UNSET,
    )
    document = file_format_of(text.kind)
    description = document.build(text, shared)
    document.lint(text, description, at)
    lint_tls(description.tls, at=at.child("tls"))
    _lint_templates(text, description, at)
    _lint_checks(text, description, at)
    _lint_secrets(text, at)
    lint_membership(description, at)
    lint_named_levers(description, at)
    lint_upgrade(description, at.child("upgrade"))
    lint_binaries(description, at)
    return description


def _lint_templates(text: EnvironmentText, description: EnvironmentDescription, at: Location) -> None:
    """Report invalid ``${…}`` templates under the ``env`` and ``joined`` keys of an environment file."""
    known = template_names_of(description)
    for name, value in (text.env or {}).items():
        lint_template(value, at=at.child("env", name), known=known.with_binaries(description.binaries))
    inside = replace(known, joined=frozenset(), secrets=frozenset())
    for name, joined in description.joined.items():
        _lint_joined(joined, description, at=at.child("joined", name), known=inside)


def _lint_joined(joined: JoinedTemplate, description: EnvironmentDescription, *, at: Location, known: TemplateNames) -> None:
    """Lint a ``joined`` entry of an environment file: a string, such as a peer list, with one item per member.

    The members that it names must exist, and its item template must be valid for all of them.
    """
    members = {member.name: member for member in description.members}
    for number, name in enumerate(joined.of):
        if name not in members:
            hint = at.suggest(name, members) or f"available: {', '.join(members)}"
            return at.child("of", number).report("MC110", f"there is no member {name!r}", hint=hint)
    ports = [frozenset(members[name].ports) for name in joined.of or members]
    return lint_template(
        joined.item, at=at.child("item"), known=replace(known, ports=frozenset.intersection(*ports) if ports else frozenset())
    )


def _lint_checks(text: EnvironmentText, description: EnvironmentDescription, at: Location) -> None:
    """Lint the environment's readiness, drain and role checks, and its metrics settings."""
    known = template_names_of(description)
    if description.ready is not None:
        lint_check(description.ready.check, at=at.child("ready"), known=known)
    if description.drain is not None:
        lint_check(description.drain.check, at=at.child("drain"), known=known)
        if description.drain.until is not None:
            lint_check(description.drain.until, at=at.child("drain", "until"), known=known)
    for name, check in description.roles.items():
        lint_check(check, at=at.child("roles", name), known=known)
    lint_metrics(text.metrics, description, at=at.child("metrics"), known=replace(known, secrets=frozenset()))


def _lint_secrets(text: EnvironmentText, at: Location) -> None:
    """Lint an environment file's secrets: none may share a variable's name, or appear in a value that results record."""
    secrets = text.secrets or {}
    for name in secrets:
        if name in (text.vars or {}):
            at.child("secrets", name).report(
                "MC129", f"{name} is defined under both `secrets` and `vars`", hint="rename one of them", of_key=True
            )
    for name, default in (text.vars or {}).items():
        if refers_to_secret(default):  # results record only the reference
            known = TemplateNames(
                member=(), ports=frozenset(), vars=frozenset(), joined=frozenset(), secrets=frozenset(secrets)
            )
            lint_template(default, at=at.child("vars", name), known=known)
    url = (text.metrics.url if text.metrics is not None else None) or ""
    if refers_to_secret(url):
        hint = "serve the metrics on a separate address that needs no secret"
        at.child("metrics", "url").report(
            "MC129", "the metrics URL is recorded in the results, so it cannot contain a secret", hint=hint
        )
