"""Lint of the user names that members, clients and dependencies run as."""

from __future__ import annotations

from meshkit_chaos.scenario.checks import lint_template
from meshkit_chaos.scenario.environment import EnvironmentDescription
from meshkit_chaos.scenario.findings import At
from meshkit_chaos.scenario.grammar_environment import MemberText
from meshkit_chaos.scenario.kinds.process.grammar import ProcessText
from meshkit_chaos.scenario.templates import TemplateValues


def lint_users(text: ProcessText, at: At, description: EnvironmentDescription) -> None:
    """Report ``user`` values with templates other than variables. Whether the user exists is not checked here."""
    none = frozenset[str]()
    known = TemplateValues(ports=none, vars=frozenset(description.vars), joined=none, secrets=none, member=())
    members = text.members if isinstance(text.members, list) else []
    places = [(at.below("user"), text.user)]
    places += [(at.below("members", n, "user"), one.user) for n, one in enumerate(members) if isinstance(one, MemberText)]
    places += [(at.below("clients", number, "user"), one.user) for number, one in enumerate(text.clients or ())]
    places += [(at.below("dependencies", number, "user"), one.user) for number, one in enumerate(text.dependencies or ())]
    for place, user in places:
        if user is not None:
            lint_template(user, at=place, known=known)
