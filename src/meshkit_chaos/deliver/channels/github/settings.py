"""The keys, defaults and lint checks of a GitHub issues channel in the routes file."""

from __future__ import annotations

from typing import Annotated

from meshkit_chaos.deliver.channels.github.tracker import API, LABELS, LAG, GitHubIssues
from meshkit_chaos.deliver.channels.keys import Address, ChannelKeys, Names, Secret, base_address, lint_address, reference
from meshkit_chaos.scenario.findings import At
from meshkit_chaos.scenario.grammar_marks import Field
from meshkit_chaos.scenario.grammar_values import Line, Span, key, needed
from meshkit_chaos.slo import Duration


class GitHubText(ChannelKeys):
    """GitHub issues in one repository, with one issue for each failure cause."""

    repository: Annotated[Line, Field(pattern=r"^[^/\s]+/[^/\s]+$")] | None = key(
        "The repository, as OWNER/NAME. By default, the repository of the current GitHub workflow.", examples=["mesh/meshkit"]
    )
    token: Secret = needed("A reference to a token with permission to write issues.", examples=[{"env": "GITHUB_TOKEN"}])
    api: Address | None = key("The URL of the GitHub API. For GitHub Enterprise Server, it ends in `/api/v3`.", default=API)
    labels: Names | None = key("Labels to add to every issue.", default=[*LABELS])
    lag: Span | None = key("The longest time that a new issue may take to appear in GitHub's list of issues.", default=LAG)

    def settings(self, name: str) -> GitHubIssues:
        """Convert the parsed keys to the settings of the GitHub channel ``name``, with defaults filled in."""
        return GitHubIssues(
            id=name,
            reach=self.reach(),
            repository=self.repository or "",
            token=reference(self.token),
            api=base_address(self.api or (API if self.repository else "")),
            labels=tuple(self.labels or LABELS),
            lag=self.lag or Duration.parse(LAG),
        )

    def lint(self, *, at: At) -> None:
        """Report incomplete TLS settings, and an invalid or unencrypted API URL."""
        super().lint(at=at)
        lint_address(self.api, at=at.below("api"))
