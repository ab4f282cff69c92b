"""Tests that each channel in a routes file opens as a sender, or reports which setting or secret is missing."""

from pathlib import Path

import pytest

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.environments.sampling.servers.requests import SourceSecrets
from meshkit_chaos.notify.channels.context import SenderContext
from meshkit_chaos.notify.channels.github.issue_tracker import GitHubTracker
from meshkit_chaos.notify.channels.settings import Channel
from meshkit_chaos.notify.routes.loader import load_routing
from meshkit_chaos.notify.tickets.sender import TicketSender

VARIABLES = {"A": "https://hooks.example.com/xyz", "B": "a-secret-of-the-mesh"}
CHANNEL_YAML = {
    "slack": "slack: {channel: C0123456789, token: {env: B}}",
    "slack-webhook": "slack_webhook: {url: {env: A}}",
    "teams": "teams: {url: {env: A}}",
    "email": "email: {sender: a@example.com, to: [b@example.com], server: mail.example.com, user: a, password: {env: B}}",
    "webhook": "webhook: {url: {env: A}, secret: {env: B}}",
    "github": "github: {repository: mesh/meshkit, token: {env: B}}",
    "jira": "jira: {site: https://a.atlassian.net, project: MESH, issue_type: Bug, user: a@example.com, token: {env: B}}",
    "alertmanager": "alertmanager: {url: https://alerts.example.com, bearer: {env: B}}",
}


def load_channel(text: str) -> Channel:
    """Load the channel that one line of a routes file defines."""
    document = f"version: 1\nproject: mesh\nchannels:\n  - {{id: one, {text}}}\nroutes:\n  - {{id: all, to: [one]}}\n"
    loaded = load_routing(document.encode(), path="chaos-notify.yaml")
    assert loaded.value is not None, loaded.problems
    return loaded.value.channels[0]


def make_sender_context(folder: Path, **variables: str) -> SenderContext:
    return SenderContext(
        secrets=SourceSecrets(folder=folder, variables=variables), clock=ManualClock(), folder=folder, variables=variables
    )


@pytest.mark.parametrize("kind", CHANNEL_YAML)
def test_every_kind_of_channel_opens(kind: str, tmp_path: Path) -> None:
    """With its secrets set, each kind of channel opens and declares its rate limits and ambiguity policy."""
    sender = load_channel(CHANNEL_YAML[kind]).open(make_sender_context(tmp_path, **VARIABLES))
    assert all(rate.count > 0 for rate in sender.rates)
    assert sender.ambiguity_policy in ("repeat", "look", "hold")
    sender.close()


@pytest.mark.parametrize("kind", CHANNEL_YAML)
def test_missing_secret_is_named_in_the_error(kind: str, tmp_path: Path, golden) -> None:
    """The error names the environment variable that the operator must set, and the channel that needs it."""
    with pytest.raises(CannotRun) as raised:
        load_channel(CHANNEL_YAML[kind]).open(make_sender_context(tmp_path))
    assert str(raised.value) == golden


def open_github_tracker(text: str, folder: Path, **variables: str) -> GitHubTracker:
    sender = load_channel(text).open(make_sender_context(folder, B="token", **variables))
    assert isinstance(sender, TicketSender)
    assert isinstance(sender.tracker, GitHubTracker)
    return sender.tracker


def test_github_repository_defaults_to_that_of_the_workflow(tmp_path: Path) -> None:
    """The repository and API URL come from the GitHub Actions variables, unless the routes file names a repository."""
    own = {"GITHUB_REPOSITORY": "acme/mesh", "GITHUB_API_URL": "https://forge.example/api/v3"}
    settings = open_github_tracker("github: {token: {env: B}}", tmp_path, **own).settings
    assert (settings.repository, settings.api) == ("acme/mesh", "https://forge.example/api/v3")
    settings = open_github_tracker(CHANNEL_YAML["github"], tmp_path, **own).settings
    assert (settings.repository, settings.api) == ("mesh/meshkit", "https://api.github.com")


@pytest.mark.parametrize("variables", [{}, {"GITHUB_REPOSITORY": "no-owner"}])
def test_github_channel_without_a_repository_fails_to_open(variables: dict[str, str], tmp_path: Path, golden) -> None:
    """Outside a workflow the repository must be configured, because a guess could open tickets in someone else's."""
    with pytest.raises(CannotRun) as raised:
        open_github_tracker("github: {token: {env: B}}", tmp_path, **variables)
    assert str(raised.value) == golden
