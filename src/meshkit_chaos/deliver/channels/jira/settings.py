"""The keys, defaults and lint checks of a Jira Cloud channel in the routes file."""

from __future__ import annotations

from meshkit_chaos.deliver.channels.jira.tracker import LABELS, LAG, Jira
from meshkit_chaos.deliver.channels.keys import Address, ChannelKeys, Names, Secret, base_address, lint_address, reference
from meshkit_chaos.scenario.findings import At
from meshkit_chaos.scenario.grammar_values import Line, Span, key, needed
from meshkit_chaos.slo import Duration


class JiraText(ChannelKeys):
    """Jira Cloud work items in one project, with one item for each failure cause."""

    site: Address = needed("The URL of the Jira site, as you open it in a browser.", examples=["https://example.atlassian.net"])
    api: Address | None = key(
        "The URL of the API, if it differs from `site`. Tokens with scopes, which include all service account tokens, must "
        "use the API gateway.",
        examples=["https://api.atlassian.com/ex/jira/CLOUD-ID"],
    )
    project: Line = needed("The project's key.", examples=["MESH"])
    issue_type: Line = needed("The type of work item to create.", examples=["Bug"])
    user: Line = needed("The email address of the account that owns the token.", examples=["chaos@example.com"])
    token: Secret = needed("A reference to an API token.", examples=[{"env": "JIRA_TOKEN"}])
    labels: Names | None = key("Labels to add to every work item.", default=[*LABELS])
    lag: Span | None = key("The longest time that a new work item may take to appear in search results.", default=LAG)

    def settings(self, name: str) -> Jira:
        """Convert the parsed keys to the settings of the Jira channel ``name``, with defaults filled in."""
        return Jira(
            id=name,
            reach=self.reach(),
            site=base_address(self.site),
            api=base_address(self.api or ""),
            project=self.project,
            issue_type=self.issue_type,
            user=self.user,
            token=reference(self.token),
            labels=tuple(self.labels or LABELS),
            lag=self.lag or Duration.parse(LAG),
        )

    def lint(self, *, at: At) -> None:
        """Report incomplete TLS settings, and an invalid or unencrypted site or API URL."""
        super().lint(at=at)
        lint_address(self.site, at=at.below("site"))
        lint_address(self.api, at=at.below("api"))
