"""Tests that a pass must use the build's own settings, and that the suggested run supplies whatever else an old build needs."""

from pathlib import Path

import pytest

from tests.support.gate.sample_project import FAST, MESH, SLOW, edit_file, write_scenarios


@pytest.mark.parametrize("lab", ["an untracked copy", "committed on main", "a new cluster's file"])
def test_file_that_the_build_lacks_cannot_supply_later_settings(repo, lab):
    """A pass with such a file does not count, and the advice omits the ``--env`` option."""
    own, later = SLOW, FAST
    repo.start()
    Path("mesh.yaml").write_text(MESH % own)
    build = repo.commit()
    Path("mesh.yaml").write_text(MESH % later)
    text = (MESH % later).replace("rejoin: 200ms", "rejoin: 100ms" if lab == "a new cluster's file" else "rejoin: 200ms")
    if lab != "an untracked copy":
        Path("lab.yaml").write_text(text)
    repo.commit()
    Path("lab.yaml").write_text(text)
    repo.run("--env", "lab.yaml", commit=build)
    assert repo.blocking_codes(build) == {"a": "other-subject"}
    assert not any("--env" in line for line in repo.follow_advice(build))
    assert repo.blocking_codes(build) == {"a": "failed"}


def test_pass_from_a_later_checkout_counts_if_settings_are_equal(repo):
    """The pass counts, with a note, if main has changed only the scrape interval."""
    build = repo.start()
    edit_file("mesh.yaml", "500ms", "250ms")
    repo.commit()
    repo.run(commit=build)
    assert (repo.blocking_codes(build), len(repo.decide(build)["notes"])) == ({}, 1)


@pytest.mark.parametrize("later", [FAST, SLOW])
def test_the_advice_covers_an_environment_that_was_passed_with_env(repo, later):
    """The advice handles an ``--env`` file to which main has since added members, with or without changing its settings."""
    repo.start()
    Path("eu.yaml").write_text(MESH % FAST)
    build = repo.commit()
    repo.run("--env", "eu.yaml")
    Path("eu.yaml").write_text((MESH % later).replace("count: 3", "count: 5"))
    repo.commit()
    assert "--env eu.yaml" in repo.follow_advice(build)[0]
    assert repo.blocking_codes(build) == {}


def test_advice_uses_the_current_id_after_a_discarded_pass(repo):
    """If main renamed a scenario after a pass with the wrong settings, the suggested run uses the new id."""
    repo.start()
    Path("mesh.yaml").write_text(MESH % SLOW)
    build = repo.commit()
    Path("mesh.yaml").write_text(MESH % FAST)
    repo.commit()
    repo.run(commit=build)
    write_scenarios("z", more="    was: a\n")
    repo.commit()
    repo.follow_advice(build)
    assert repo.blocking_codes(build) == {"z": "failed"}


@pytest.mark.parametrize(("us", "after_advice"), [(SLOW, {"a": "failed"}), (FAST, {})])
@pytest.mark.parametrize("order", [("us", "eu"), ("eu", "us")])
def test_advice_for_a_missing_cluster_uses_its_own_environment(repo, us, after_advice, order):
    """The command takes the missing cluster's environment from an earlier build, not from the other cluster that passed."""
    repo.start()
    edit_file("chaos-gate.yaml", '["*"]', '["*"], clusters: [eu, us]')
    Path("us.yaml").write_text(MESH % FAST)
    earlier = repo.commit()
    Path("us.yaml").write_text(MESH % us)
    build = repo.commit_change()
    for cluster in order:
        repo.check_out(build if cluster == "eu" else earlier)
        repo.run(*["--env", "us.yaml"] * (cluster == "us"), "--subject", f"cluster={cluster}")
    (line,) = repo.follow_advice(build)
    assert ("--env us.yaml" in line, repo.blocking_codes(build)) == (True, after_advice)


ROLE = "roles:\n  spare: {http: {url: 'http://${member.host}:${member.port.client}/'}}\n"


def test_a_new_role_on_main_does_not_let_mains_settings_count(repo):
    """The slow build was tested in a checkout of main."""
    repo.start()
    Path("mesh.yaml").write_text(MESH % SLOW)
    build = repo.commit()
    Path("mesh.yaml").write_text((MESH % FAST).replace("roles:\n", ROLE))
    repo.commit()
    repo.run(commit=build)
    assert repo.blocking_codes(build) == {"a": "other-subject"}


WITH_VARIABLE = MESH % FAST + "vars: {tier: small}\n"


@pytest.mark.parametrize(("options", "noted"), [(("--var", "tier=big"), True), ((), False)])
def test_decision_notes_a_variable_that_overrides_the_file(repo, options, noted):
    """A pass with a ``--var`` override counts, with a note, because pipelines name the binary or image under test that way."""
    repo.start()
    Path("mesh.yaml").write_text(WITH_VARIABLE)
    repo.commit()
    repo.run(*options)
    found = repo.decide()
    assert (found["open"], any("--var tier=" in note for note in found["notes"])) == (True, noted)


@pytest.mark.parametrize("options", [(), ("--env", "mesh.yaml")])
def test_advice_has_no_variable_that_the_build_lacks(repo, options):
    """Main's nightly run sets a variable that was added after the release branch forked."""
    repo.start()
    repo.branch_off("release/1")
    build = repo.commit()
    repo.check_out("main")
    Path("mesh.yaml").write_text(WITH_VARIABLE)
    repo.commit()
    repo.run(*options, "--var", "tier=big", "--subject", "trigger=nightly")
    assert ("--var" in repo.follow_advice(build)[0], repo.blocking_codes(build)) == (False, {})


@pytest.mark.parametrize(("own", "after_advice"), [(FAST, {}), (SLOW + 2, {"a": "failed"})])
def test_an_accepted_failure_with_later_settings_is_no_result_of_the_build(repo, monkeypatch, own, after_advice):
    """The build may be slower than the time that the override accepts."""
    monkeypatch.setenv("CI", "true")
    repo.start()
    Path("mesh.yaml").write_text(MESH % own)
    build = repo.commit()
    Path("mesh.yaml").write_text(MESH % SLOW)
    repo.commit()
    repo.run(commit=build)
    assert repo.blocking_codes(build) == {"a": "failed"}
    repo.merge_override(f"meshkit-chaos gate override a converge-one-leader --within {SLOW + 1}s --subject commit={build}")
    assert repo.blocking_codes(build) == {"a": "other-subject"}
    repo.follow_advice(build)
    assert repo.blocking_codes(build) == after_advice
