"""The grammar of ``chaos-notify.yaml``, version 1: which keys stand where, and what each means.

Takes plain values; gives models that mirror the document, with defaults still open. Refuses what is not in the grammar. The
descriptions are the source of the JSON Schema and of the reference. The keys of each channel stand in ``channels``.
"""

from __future__ import annotations

from typing import Annotated, Literal

from meshkit_chaos.deliver.action import Occasion
from meshkit_chaos.deliver.channels.keys import Names
from meshkit_chaos.deliver.channels.owners import OwnerText
from meshkit_chaos.deliver.channels.table import ChannelText
from meshkit_chaos.scenario.grammar_marks import Field
from meshkit_chaos.scenario.grammar_model import Strict
from meshkit_chaos.scenario.grammar_values import Identifier, Line, Span, Version, key, needed

Count = Annotated[int, Field(ge=1, le=1000)]
Pairs = Annotated[dict[Line, Line], Field(min_length=1)]


class RouteText(Strict):
    """What goes where. Each condition that is given must hold; of its values, any."""

    id: Identifier = needed("The route's name, which every message's reason tells.", examples=["release-blockers"])
    to: Names = needed("Channels by their ids.", examples=[["mesh-chat", "mesh-issues"]])
    occasions: Annotated[list[Occasion], Field(min_length=1)] | None = key("By default all.")
    severity: Literal["low", "medium", "high", "critical"] | None = key("Scenarios of this severity or a higher one.")
    scenarios: Names | None = key("Ids of scenarios, or globs.", examples=[["leader-*"]])
    owners: Names | None = key("Scenarios of any of these owners, or globs.", examples=[["mesh-team"]])
    modules: Names | None = key("Scenarios about any of these modules, or globs.", examples=[["leadership"]])
    tags: Names | None = key("Scenarios with any of these tags, or globs.", examples=[["release"]])
    environment_class: Line | None = key("Only results of this class, or glob.", examples=["etcd-lab-*"])
    subject: Pairs | None = key("What the subject must say: globs by key.", examples=[{"branch": "main"}])


class RulesText(Strict):
    """When something is told again, together, or as solved."""

    storm_at: Annotated[int, Field(ge=2, le=1000)] | None = key(
        "So many causes of one invocation with something in common are told as one.", default=3
    )
    digest_every: Span | None = key("A cause that goes on is told at most so often.", default="7d")
    close_after: Count | None = key("So many passes in a row solve a cause.", default=3)
    reopen_within: Span | None = key("A solved cause that comes back sooner is the same one again.", default="14d")
    flapping_after: Count | None = key("After so many reopenings a ticket is no longer closed by itself.", default=2)
    unproven_after: Count | None = key(
        "So many results in a row without evidence (inconclusive, invalid, not run) are told like a failure. Before, only the "
        "summary says it.",
        default=3,
    )
    expiring_within: Span | None = key("An override that ends so soon is told.", default="3d")


class LinksText(Strict):
    """Addresses with `{invocation}`, `{run}`, `{commit}`, `{first}` and `{last}` in them, filled in and encoded.

    Where nothing is known to fill in there is no link.
    """

    invocation: Line | None = key("A report.", examples=["https://chaos.example.com/{invocation}.html"])
    compare: Line | None = key(
        "What changed: from the last good commit, `{first}`, to the first bad one, `{last}`.",
        examples=["https://github.com/mesh/meshkit/compare/{first}...{last}"],
    )
    dashboard: Line | None = key("All runs.", examples=["https://chaos.example.com/"])


class NotifyText(Strict):
    """Who is told what, and where tickets go."""

    version: Version = needed("The version of the grammar.", examples=[1])
    project: Line = needed("What people call what is tested.", examples=["MeshKit"])
    channels: Annotated[list[ChannelText], Field(min_length=1)] = needed("Where something can be sent.")
    routes: Annotated[list[RouteText], Field(min_length=1)] = needed("What goes where.")
    owners: dict[Line, OwnerText] | None = key("People and teams by the names that scenarios use (`owner:`).")
    rules: RulesText | None = key("When something is told again, together, or as solved.")
    links: LinksText | None = key("Where messages lead to.")
    nightly: Pairs | None = key(
        "What the subject of a nightly says; then only nightlies are summed up, and only they decide that a cause is over. By "
        "default every invocation is summed up, those of one night and one branch together.",
        examples=[{"trigger": "nightly"}],
    )
