"""Building and linting of the ``membership`` settings, which define how members leave and join a cluster."""

from __future__ import annotations

from dataclasses import replace

from meshkit_chaos.scenario.checks import lint_template, lint_url
from meshkit_chaos.scenario.environment import EnvironmentDescription, MembershipCall, MembershipDescription
from meshkit_chaos.scenario.filling import filled
from meshkit_chaos.scenario.findings import At
from meshkit_chaos.scenario.grammar_membership import MembershipText
from meshkit_chaos.scenario.reachable import known_in
from meshkit_chaos.scenario.templates import TemplateValues, references

_ID = "member.id"


def built_membership(text: MembershipText | None) -> MembershipDescription | None:
    if text is None:
        return None
    return filled(MembershipDescription, text, list=text.list.listed(), add=text.add.value(), remove=text.remove.value())


def lint_membership(description: EnvironmentDescription, at: At) -> None:
    """Report invalid URLs and templates under ``membership``, and an ``equals`` that is the same for all members."""
    found = description.membership
    if found is None:
        return
    place, known = at.below("membership"), known_in(description)
    _lint_call(found.list.call, at=place.below("list"), known=known)
    lint_template(found.list.equals, at=place.below("list", "equals"), known=known)
    if not any(name.startswith("member.") for name in references(found.list.equals)):
        said = f"{found.list.equals!r} is the same for every member, so it cannot identify a member"
        place.below("list", "equals").say("MC122", said, hint=f"write {_own_address(known)}")
    _lint_call(found.add, at=place.below("add"), known=known)
    with_id = replace(known, member=(*known.member, _ID))
    _lint_call(found.remove, at=place.below("remove"), known=known, of_body=with_id)
    for name, value in found.env.items():
        lint_template(value, at=place.below("env", name), known=known)


def _lint_call(call: MembershipCall, *, at: At, known: TemplateValues, of_body: TemplateValues | None = None) -> None:
    """Lint the URL and body of a membership request. ``body_known`` overrides the names that the body may use."""
    lint_template(call.url, at=at.below("url"), known=known)
    lint_url(call.url, at=at.below("url"))
    lint_template(call.body, at=at.below("body"), known=of_body or known)


def _own_address(known: TemplateValues) -> str:
    """Return a template whose value differs for each member, for use in a hint."""
    return "http://${member.host}:${member.port." + min(known.ports) + "}" if known.ports else "${member.name}"
