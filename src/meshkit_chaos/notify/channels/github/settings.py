"""The keys, defaults and lint checks of a GitHub issues channel in the routes file."""

from typing import Annotated

from pydantic import Field

from meshkit_chaos.notify.channels.github.issue_tracker import API, LABELS, LAG, GitHubIssues
from meshkit_chaos.notify.channels.keys import ChannelKeys, Names, Secret, Url, lint_url, to_base_url, to_secret_ref
from meshkit_chaos.scenario.yaml.field_types import Line, PositiveDuration, optional_key, required_key
from meshkit_chaos.scenario.yaml.problems import Location
from meshkit_chaos.slo import Duration


class GitHubText(ChannelKeys):
    """GitHub issues in one repository, with one issue for each failure cause."""

    repository: Annotated[Line, Field(pattern=r"^[^/\s]+/[^/\s]+$")] | None = optional_key(
        "The repository, as OWNER/NAME. By default, the repository of the current GitHub workflow.", examples=["mesh/meshkit"]
    )
    token: Secret = required_key("A reference to a token with permission to write issues.", examples=[{"env": "GITHUB_TOKEN"}])
    api: Url | None = optional_key(
        "The URL of the GitHub API. For GitHub Enterprise Server, it ends in `/api/v3`.", default=API
    )
    labels: Names | None = optional_key("Labels to add to every issue.", default=[*LABELS])
    lag: PositiveDuration | None = optional_key(
        "The longest time that a new issue may take to appear in GitHub's list of issues.", default=LAG
    )

    def settings(self, name: str) -> GitHubIssues:
        """Convert the parsed keys to the settings of the GitHub channel ``name``, with defaults filled in."""
        return GitHubIssues(
            id=name,
            reach=self.connection_settings(),
            repository=self.repository or "",
            token=to_secret_ref(self.token),
            api=to_base_url(self.api or (API if self.repository else "")),
            labels=tuple(self.labels or LABELS),
            lag=self.lag or Duration.parse(LAG),
        )

    def lint(self, *, at: Location) -> None:
        """Report incomplete TLS settings, and an invalid or unencrypted API URL."""
        super().lint(at=at)
        lint_url(self.api, at=at.child("api"))
