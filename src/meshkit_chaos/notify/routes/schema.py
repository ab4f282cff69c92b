"""The keys of ``chaos-notify.yaml``, and the JSON Schema and reference that are generated from them.

The models mirror the file, with defaults not yet filled in, and reject unknown keys. Their descriptions are the source of the
JSON Schema and of the reference page. The keys of each channel are defined in ``channels``.
"""

from typing import Annotated, Any, Final, Literal

from pydantic import Field

from meshkit_chaos.notify.channels.keys import Names
from meshkit_chaos.notify.channels.owners import OwnerText
from meshkit_chaos.notify.channels.registry import ChannelText, plugin_channel_schemas
from meshkit_chaos.notify.model import Occasion
from meshkit_chaos.scenario.json_schema import model_schema, move_definitions
from meshkit_chaos.scenario.reference import render_schema_tables
from meshkit_chaos.scenario.yaml.field_types import Identifier, Line, PositiveDuration, Version, optional_key, required_key
from meshkit_chaos.scenario.yaml.strict_model import StrictModel

Count = Annotated[int, Field(ge=1, le=1000)]
Pairs = Annotated[dict[Line, Line], Field(min_length=1)]


class RouteText(StrictModel):
    """A route sends matching notifications to the channels in ``to``. A notification must match every condition of the route.
    A condition that lists several values needs only one of them to match.
    """

    id: Identifier = required_key(
        "The name of the route. Each message records the route that it was sent by.", examples=["release-blockers"]
    )
    to: Names = required_key("The ids of the channels to send to.", examples=[["mesh-chat", "mesh-issues"]])
    occasions: Annotated[list[Occasion], Field(min_length=1)] | None = optional_key(
        "The event types that the route matches. By default, all of them."
    )
    severity: Literal["low", "medium", "high", "critical"] | None = optional_key("Match scenarios of this severity or higher.")
    scenarios: Names | None = optional_key("Match scenarios with these ids or globs.", examples=[["leader-*"]])
    owners: Names | None = optional_key(
        "Match scenarios that have one of these owners. Globs are allowed.", examples=[["mesh-team"]]
    )
    modules: Names | None = optional_key(
        "Match scenarios that cover one of these modules. Globs are allowed.", examples=[["leadership"]]
    )
    tags: Names | None = optional_key("Match scenarios that have one of these tags. Globs are allowed.", examples=[["release"]])
    environment_class: Line | None = optional_key(
        "Match results from this environment class. A glob is allowed.", examples=["etcd-lab-*"]
    )
    subject: Pairs | None = optional_key("Match builds whose subject labels fit these globs.", examples=[{"branch": "main"}])


class RulesText(StrictModel):
    """When to send reminders, to group related failures, and to report a failure as resolved."""

    storm_at: Annotated[int, Field(ge=2, le=1000)] | None = optional_key(
        "Report this many or more failures of one invocation in one message, if they share an indicator or all lack a verdict.",
        default=3,
    )
    digest_every: PositiveDuration | None = optional_key(
        "The shortest interval between reminders about a failure that continues.", default="7d"
    )
    close_after: Count | None = optional_key(
        "The number of consecutive passes after which a failure counts as resolved.", default=3
    )
    reopen_within: PositiveDuration | None = optional_key(
        "If a resolved failure returns within this time, its ticket is reopened. After that, a new ticket is opened.",
        default="14d",
    )
    flapping_after: Count | None = optional_key(
        "After this many reopenings, a ticket is no longer closed automatically.", default=2
    )
    unproven_after: Count | None = optional_key(
        "The number of consecutive inconclusive, invalid or not-run results that are reported like a failure. Until then, "
        "they appear only in the summary.",
        default=3,
    )
    expiring_within: PositiveDuration | None = optional_key(
        "Send a notification this long before an override expires.", default="3d"
    )


class LinksText(StrictModel):
    """Link templates, in which `{invocation}`, `{run}`, `{commit}`, `{first}` and `{last}` are replaced and URL-encoded.

    A link is omitted if a value for it is unknown.
    """

    invocation: Line | None = optional_key(
        "A URL template for the report of an invocation.", examples=["https://chaos.example.com/{invocation}.html"]
    )
    compare: Line | None = optional_key(
        "A URL template for the changes between the last good commit, `{first}`, and the first bad commit, `{last}`.",
        examples=["https://github.com/mesh/meshkit/compare/{first}...{last}"],
    )
    dashboard: Line | None = optional_key("The URL of the dashboard.", examples=["https://chaos.example.com/"])


class NotifyText(StrictModel):
    """The routes file, which defines who is notified of which events, and where tickets are opened."""

    version: Version = required_key("The version of the file format.", examples=[1])
    project: Line | None = optional_key(
        "The name of the project under test, as shown in messages. Required unless the project file has a `name`, which "
        "takes precedence.",
        examples=["MeshKit"],
    )
    channels: Annotated[list[ChannelText], Field(min_length=1)] = required_key(
        "The destinations that messages and tickets can be sent to."
    )
    routes: Annotated[list[RouteText], Field(min_length=1)] = required_key(
        "Rules that select which events are sent to which channels."
    )
    owners: dict[Line, OwnerText] | None = optional_key(
        "The accounts of people and teams, keyed by the names that scenarios use in `owner:`."
    )
    rules: RulesText | None = optional_key("When to send reminders, group failures, and close or reopen tickets.")
    links: LinksText | None = optional_key("The URLs that messages link to.")
    nightly: Pairs | None = optional_key(
        "The subject labels that identify a nightly run. If set, only nightly runs get a summary, and only their passes "
        "resolve a failure. By default, all invocations are summarised, grouped by night and branch.",
        examples=[{"trigger": "nightly"}],
    )


_OPENING: Final = """<!-- Generated by meshkit_chaos.notify.routes.schema; a test keeps it current. -->
# Routes file reference

This page lists every key of the routes file. See [value types](grammar.md#values) for the syntax of values, and the
[notifications guide](../follow-up/notifications.md) for examples.

## The routes: `chaos-notify.yaml`
"""


def notify_schema(*, plugins: bool = False) -> dict[str, Any]:
    """Return the JSON Schema (draft 7) of the routes file, optionally with the channels of installed plug-ins."""
    schema = model_schema(NotifyText, title="meshkit-chaos notify")
    channel = schema["definitions"]["Channel"]
    for name, keys in (plugin_channel_schemas() if plugins else {}).items():
        del keys["$schema"]
        channel["properties"][name] = move_definitions(keys, schema["definitions"], owner=name)
    channel["oneOf"] = [{"required": [key]} for key in channel["properties"] if key != "id"]
    return schema


def notify_reference() -> str:
    """Return the text of ``docs/reference/notify.md``, which lists every key with its type, default and meaning."""
    return "\n".join([_OPENING, *render_schema_tables(notify_schema(), set())]).rstrip("\n") + "\n"
