"""The keys, defaults and lint checks of a Jira Cloud channel in the routes file."""

from meshkit_chaos.notify.channels.jira.issue_tracker import LABELS, LAG, Jira
from meshkit_chaos.notify.channels.keys import ChannelKeys, Names, Secret, Url, lint_url, to_base_url, to_secret_ref
from meshkit_chaos.scenario.yaml.field_types import Line, PositiveDuration, optional_key, required_key
from meshkit_chaos.scenario.yaml.problems import Location
from meshkit_chaos.slo import Duration


class JiraText(ChannelKeys):
    """Jira Cloud work items in one project, with one item for each failure cause."""

    site: Url = required_key(
        "The URL of the Jira site, as you open it in a browser.", examples=["https://example.atlassian.net"]
    )
    api: Url | None = optional_key(
        "The URL of the API, if it differs from `site`. Tokens with scopes, which include all service account tokens, must "
        "use the API gateway.",
        examples=["https://api.atlassian.com/ex/jira/CLOUD-ID"],
    )
    project: Line = required_key("The project's key.", examples=["MESH"])
    issue_type: Line = required_key("The type of work item to create.", examples=["Bug"])
    user: Line = required_key("The email address of the account that owns the token.", examples=["chaos@example.com"])
    token: Secret = required_key("A reference to an API token.", examples=[{"env": "JIRA_TOKEN"}])
    labels: Names | None = optional_key("Labels to add to every work item.", default=[*LABELS])
    lag: PositiveDuration | None = optional_key(
        "The longest time that a new work item may take to appear in search results.", default=LAG
    )

    def settings(self, name: str) -> Jira:
        """Convert the parsed keys to the settings of the Jira channel ``name``, with defaults filled in."""
        return Jira(
            id=name,
            reach=self.connection_settings(),
            site=to_base_url(self.site),
            api=to_base_url(self.api or ""),
            project=self.project,
            issue_type=self.issue_type,
            user=self.user,
            token=to_secret_ref(self.token),
            labels=tuple(self.labels or LABELS),
            lag=self.lag or Duration.parse(LAG),
        )

    def lint(self, *, at: Location) -> None:
        """Report incomplete TLS settings, and an invalid or unencrypted site or API URL."""
        super().lint(at=at)
        lint_url(self.site, at=at.child("site"))
        lint_url(self.api, at=at.child("api"))
