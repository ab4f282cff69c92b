"""Building and linting of the ``membership`` settings, which define how members leave and join a cluster."""

from __future__ import annotations

from dataclasses import replace

from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription, MembershipCall, MembershipDescription
from meshkit_chaos.scenario.health_check_lint import lint_template, lint_url
from meshkit_chaos.scenario.lint.valid_template_variables import template_names_of
from meshkit_chaos.scenario.placeholder_validation import TemplateNames, template_references
from meshkit_chaos.scenario.yaml_schema.membership_api_requests import MembershipText
from meshkit_chaos.yaml_loading.key_to_field_bindings import build_value
from meshkit_chaos.yaml_loading.problem_collector import Location

_MEMBER_ID_TEMPLATE = "member.id"


def build_membership(text: MembershipText | None) -> MembershipDescription | None:
    """Build the API requests that list, add and remove cluster members from their YAML settings; None without any."""
    if text is None:
        return None
    return build_value(MembershipDescription, text, list=text.list.listed(), add=text.add.value(), remove=text.remove.value())


def lint_membership(description: EnvironmentDescription, at: Location) -> None:
    """Lint an environment file's ``membership`` settings: the API requests that list, add and remove cluster members.

    Reports invalid URLs and templates, and an ``equals`` value that cannot identify a member because it is the same for all.
    """
    membership = description.membership
    if membership is None:
        return
    place, known = at.child("membership"), template_names_of(description)
    _lint_membership_request(membership.list.call, at=place.child("list"), known=known)
    lint_template(membership.list.equals, at=place.child("list", "equals"), known=known)
    if not any(name.startswith("member.") for name in template_references(membership.list.equals)):
        message = f"{membership.list.equals!r} is the same for every member, so it cannot identify a member"
        place.child("list", "equals").report("MC122", message, hint=f"write {_example_member_template(known)}")
    _lint_membership_request(membership.add, at=place.child("add"), known=known)
    with_id = replace(known, member=(*known.member, _MEMBER_ID_TEMPLATE))
    _lint_membership_request(membership.remove, at=place.child("remove"), known=known, body_known=with_id)
    for name, value in membership.env.items():
        lint_template(value, at=place.child("env", name), known=known)


def _lint_membership_request(
    call: MembershipCall, *, at: Location, known: TemplateNames, body_known: TemplateNames | None = None
) -> None:
    """Lint the URL and body templates of an HTTP request that lists, adds or removes cluster members.

    ``known`` holds the names that templates may use, and ``body_known`` replaces them for the body.
    """
    lint_template(call.url, at=at.child("url"), known=known)
    lint_url(call.url, at=at.child("url"))
    lint_template(call.body, at=at.child("body"), known=body_known or known)


def _example_member_template(known: TemplateNames) -> str:
    """Return a template whose value differs for each member, for use in a hint."""
    return "http://${member.host}:${member.port." + min(known.ports) + "}" if known.ports else "${member.name}"
