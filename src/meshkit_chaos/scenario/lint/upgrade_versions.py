"""Lint rules for an environment file's ``upgrade`` key."""

from __future__ import annotations

from dataclasses import replace

from msgspec import UNSET

from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.registry import is_deployed, kind_of
from meshkit_chaos.scenario.health_check_lint import lint_template
from meshkit_chaos.scenario.placeholder_validation import TemplateNames, refers_to_secret, template_references
from meshkit_chaos.scenario.upgrade_settings import RELEASE_TEMPLATES, UNCHANGED, VersionSettings
from meshkit_chaos.yaml_loading.problem_collector import Location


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
