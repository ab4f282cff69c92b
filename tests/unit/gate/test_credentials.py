"""Tests that masked credentials change no gate decision, and that commands which act on a record get them back."""

from pathlib import Path

from tests.support.gate.sample_project import FAST, MESH, edit_file

CREDENTIALS = "vars: {db_password: made-up-default, lease_token: strict}\n"
PROBE = """indicators:
  welcome: {probe: {http: {url: "http://${member.host}:${member.port.client}/health?token=made-up-url"}, need: any}}
"""


def commit_credentials(repo, election=FAST):
    Path("mesh.yaml").write_text(MESH % election + CREDENTIALS)
    edit_file("mesh.yaml", 'body: "{}",', 'body: "{}", headers: {Authorization: Bearer made-up-header},')
    edit_file("chaos-scenarios.yaml", "indicators:\n  ", PROBE + "  ")
    edit_file("chaos-scenarios.yaml", "indicators: [one-leader]", "indicators: [one-leader, welcome]")
    return repo.commit()


def test_a_masked_setting_of_another_commit_is_noticed(repo):
    """A mask does not hide that a run used other settings."""
    repo.start()
    build = commit_credentials(repo)
    edit_file("mesh.yaml", "lease_token: strict", "lease_token: lenient")
    repo.commit()
    repo.run(commit=build)
    assert repo.blocking_codes(build) == {"a": "other-subject"}


def test_a_changed_probe_blocks_without_quoting_its_credential(repo):
    """The decision reports the change, but not the value."""
    repo.start()
    commit_credentials(repo)
    edit_file("chaos-scenarios.yaml", "/health?token=made-up-url", "/health?serializable=true&token=made-up-other")
    repo.run()
    decision = repo.decide()
    assert (decision["open"], "made-up" in str(decision)) == (False, False)
