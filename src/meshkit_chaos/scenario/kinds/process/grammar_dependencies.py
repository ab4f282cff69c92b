"""The grammar of a backing service of the mesh: a bus, a store, a database of leases."""

from __future__ import annotations

from meshkit_chaos.scenario.environment import DependencyDescription
from meshkit_chaos.scenario.grammar_checks import ArgumentList
from meshkit_chaos.scenario.grammar_model import Strict
from meshkit_chaos.scenario.grammar_started import Files, Ports, ReadyText, user_key
from meshkit_chaos.scenario.grammar_values import Identifier, Line, Text, VariableName, key, needed

MOST_DEPENDENCIES = 20


class DependencyText(Strict):
    """A service that the mesh needs, such as a bus, a store or a database of leases.

    Dependencies start in their order, each once the one before is ready, and before any member. A fault hits one by its name:
    `target: {dependency: store}`. It is no member: it has no role, and it does not count. It is scraped, and it must stay as it
    was.
    """

    name: Identifier = needed("Its name; the label `member` of its metrics.", examples=["store"])
    command: ArgumentList | None = key(
        "How it is started: an argument list, never a shell. May hold templates. Only a simulated mesh does without.",
        DependencyDescription.command,
    )
    env: dict[VariableName, Text] | None = key("Its environment variables. May hold templates.", DependencyDescription.env)
    files: Files | None = key(
        "Its files, by their paths below its folder, written when it is deployed. May hold templates.",
        DependencyDescription.files,
    )
    ports: Ports | None = key(
        "Names of the ports that it needs. It refers to them by `${member.port.NAME}`, and everybody by "
        "`${dependency.store.port.NAME}`.",
        examples=[["client"]],
    )
    metrics: Line | None = key("Where its metrics are. May hold templates.", DependencyDescription.metrics)
    ready: ReadyText | None = key("When it is ready. Without it, it is not waited for.")
    user: Line | None = user_key("it runs, instead of the common one")
