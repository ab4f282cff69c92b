"""The YAML schema of the requests that list, add, remove and drain members."""

from meshkit_chaos.scenario.environment.model import DrainSettings, MembershipCall, MembershipDescription, MembershipList
from meshkit_chaos.scenario.schema.checks import CheckText
from meshkit_chaos.scenario.yaml.bindings import build_value
from meshkit_chaos.scenario.yaml.field_types import Line, PositiveDuration, Text, VariableName, optional_key, required_key
from meshkit_chaos.scenario.yaml.strict_model import StrictModel


class DrainText(CheckText):
    """The request that drains a member, and the check that draining has finished."""

    until: CheckText | None = optional_key(
        "A check that succeeds once the member is drained. Without it, a successful response to the drain request is enough."
    )
    within: PositiveDuration | None = optional_key("The timeout for draining a member.", DrainSettings.within)

    def to_drain_settings(self) -> DrainSettings:
        return build_value(DrainSettings, self, check=self.value(), until=self.until.value() if self.until else None)


class MembershipCallText(StrictModel):
    """An HTTP request that reads or changes the cluster's member list. It is sent to a member that is running."""

    url: Line = required_key(
        "The URL to request. Templates refer to the member that receives the request.",
        examples=["http://${member.host}:${member.port.client}/v3/cluster/member/add"],
    )
    method: Line | None = optional_key("The request method.", MembershipCall.method)
    body: Text | None = optional_key(
        "The request body. Templates refer to the member that joins or leaves. In `remove`, `${member.id}` is that member's "
        "id in the member list.",
        MembershipCall.body,
        examples=['{"ID": "${member.id}"}'],
    )

    def value(self) -> MembershipCall:
        """Convert these YAML settings to a frozen HTTP request that reads or changes the cluster's member list."""
        return build_value(MembershipCall, self, url=self.url)


class MembershipListText(MembershipCallText):
    """The request for the system's member list, and how to find a member in the JSON response."""

    entries: Line = required_key("The location of the member list in the JSON response.", examples=["members"])
    id: Line = required_key("The field of an entry that contains the member's id.", examples=["ID"])
    key: Line = required_key(
        "The field of an entry that identifies the member, even before that member has started.", examples=["peerURLs.0"]
    )
    equals: Line = required_key(
        "The value that `key` has for a member. Templates refer to the member that is being looked up.",
        examples=["http://${member.host}:${member.port.peer}"],
    )

    def listed(self) -> MembershipList:
        """Convert these YAML settings to the frozen description of how to fetch and search the cluster's member list."""
        return MembershipList(call=self.value(), entries=self.entries, id=self.id, key=self.key, equals=self.equals)


class MembershipText(StrictModel):
    """The API requests that remove a member from the cluster and add it again. A rejected request is retried on any running
    member until the ``within`` timeout expires.
    """

    list: MembershipListText = required_key("How to read the cluster's own list of members.")
    add: MembershipCallText = required_key(
        "The request that adds a member to the list, before the member is started without data."
    )
    remove: MembershipCallText = required_key("The request that removes a member from the list, before the member is stopped.")
    env: dict[VariableName, Text] | None = optional_key(
        "Additional environment variables for a member that joins an existing cluster. May contain templates.",
        MembershipDescription.env,
        examples=[{"ETCD_INITIAL_CLUSTER_STATE": "existing"}],
    )
    within: PositiveDuration | None = optional_key(
        "How long the cluster may take to accept a membership change.", MembershipDescription.within
    )
