"""Tests for the gate on a system whose members use two source directories, without a build step."""

from __future__ import annotations

from pathlib import Path

import pytest
from gate_commands import follow, record
from meshkit_chaos.commit_builds.hidden_edits import list_hidden_edits
from meshkit_chaos.execution.checkout_mismatch import find_edited_sources, find_other_checkout
from source_directory_project import BUG, ENVIRONMENT, MAIN, RUN, write_project

from meshkit_chaos.cli.app import run
from meshkit_chaos.input_files import load_environment_file

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("broken", ["conf", pytest.param("app", marks=pytest.mark.nightly)])
def test_a_fix_in_either_directory_makes_a_new_build(team, gate, broken, capsys):
    """A pass in the fixed checkout does not count for the broken commit."""
    write_project(broken=broken)
    bad = team.push()
    write_project(broken="")
    fixed = team.push()
    assert record(RUN + bad) == 0
    assert "uses binaries or files of commit" in capsys.readouterr().err
    assert not gate(bad)["open"]
    team.git("checkout", "--quiet", bad)
    assert record(RUN + bad) == 1
    team.git("checkout", "--quiet", fixed)
    assert record(RUN + fixed) == 0
    decision = str(gate(fixed))
    assert ("the same binaries failed" in decision, "uncommitted" in decision) == (False, False)


@pytest.mark.nightly
def test_a_failure_follows_both_directories_to_another_commit(team, gate, tmp_path):
    """The newer commit changes neither of them, and passes by luck."""
    write_project(broken="")
    Path("conf/main.sh").write_text(f"test ! -e {tmp_path}/lucky && {BUG}")
    assert record(RUN + team.push()) == 1
    (tmp_path / "lucky").touch()
    Path("README.md").write_text("More")
    assert record(RUN + team.push()) == 0
    assert "the same binaries failed" in str(gate())


@pytest.mark.parametrize(
    ("file", "text", "counts"),
    [
        ("app/main.sh", MAIN, False),
        *(
            pytest.param(*case, marks=pytest.mark.nightly)
            for case in [
                ("conf/main.sh", "TIMEOUT=5\n", False),
                ("conf/main.sh", "VERSION=1.5\nTIMEOUT=5\n", False),
                ("conf/main.sh", "VERSION=1.5\n", True),
                ("app/_version.py", "'1.5'\n", True),
                ("app/README.md", "More\n", True),
                ("app/main.sh.orig", "true\n", True),
                ("conf/found-by-pattern.json", "{}", False),
                ("conf/_version.py", "__version__ = '1.5'\n", True),
                ("conf/version.py", "__version__ = '1.5'\n", False),
                ("app/helper.log", "true\n", True),
                ("app/helper.sh", "true\n", False),
                ("app/plugins/first.sh", "true\n", False),
                ("app/_version.py", None, False),
            ]
        ),
    ],
)
def test_a_pass_with_uncommitted_edits_does_not_count(team, gate, capsys, file, text, counts):
    """A version stamp or a log only gets a note, because release jobs write those."""
    write_project(broken="")
    Path("app/main.sh").write_text(f": old\n{MAIN}")
    for name in ("app/_version.py", "app/README.md"):
        Path(name).write_text("'dev'\n")
    commit = team.push()
    Path(file).parent.mkdir(exist_ok=True)
    Path(file).unlink() if text is None else Path(file).write_text(text)
    assert record(RUN + commit) == 0
    warnings = capsys.readouterr().err
    assert ("have uncommitted changes" in warnings, "the gate will not count" in warnings) == (True, not counts)
    team.git("checkout", "--quiet", ".")
    expected = "killed ran with uncommitted files" if counts else f"uncommitted changes in {file!r}"
    for options in ((), ("--digest=tested",)):
        run(["gate", "check", f"--subject=commit={commit}", *options])
        assert expected in " ".join(capsys.readouterr().out.split())
    if not counts:
        decision = gate(commit)
        assert (decision["open"], [item.get("last_good") for item in decision["items"]]) == (False, [None])
        team.git("clean", "--quiet", "-fd", "app", "conf")
        assert record(RUN + commit) == 0
        decision = gate(commit)
        assert (decision["open"], "besides this result, a passing run does not count" in str(decision)) == (True, True)


@pytest.mark.nightly
@pytest.mark.parametrize("flag", ["--skip-worktree", "--assume-unchanged"])
def test_an_edit_that_git_hides_does_not_count_either(team, gate, flag):
    """The flag alone, and a flagged file that is absent as in a sparse checkout, are no edit."""
    write_project(broken="conf")
    commit = team.push()
    team.git("update-index", flag, "conf/main.sh", "app/main.sh", "big.yaml")
    Path("big.yaml").unlink()
    Path("conf/main.sh").write_text("")
    assert list_hidden_edits(Path()) == ["conf/main.sh"]
    assert record(RUN + commit) == 0
    decision = gate(commit)
    assert (decision["open"], "uncommitted changes in 'conf/main.sh'" in str(decision)) == (False, True)


@pytest.mark.nightly
def test_a_failure_with_uncommitted_edits_blocks_until_a_clean_run(team, gate):
    """The clean run's digests prove that another build failed."""
    write_project(broken="")
    commit = team.push()
    write_project(broken="conf")
    assert record(RUN + commit) == 1
    decision = gate(commit)
    assert (decision["open"], "failed with uncommitted changes in 'conf/main.sh'" in str(decision)) == (False, True)
    team.git("stash", "--quiet")
    assert follow(decision) == 0
    decision = gate(commit)
    assert (decision["open"], "that failure does not count" in str(decision["notes"])) == (True, True)


@pytest.mark.nightly
def test_a_failure_of_the_builds_binaries_blocks_despite_edited_settings(team, gate):
    """The edit may only have exposed a bug, as more logging can."""
    write_project(broken="")
    Path("conf/main.sh").write_text(f'test -n "$DEBUG" && {BUG}')
    commit = team.push()
    Path("lab.yaml").write_text(ENVIRONMENT.replace("env: {", "env: {DEBUG: '1', "))
    assert record(RUN + commit) == 1
    team.git("checkout", "--quiet", ".")
    assert record(RUN + commit) == 0
    decision = gate(commit)
    assert (decision["open"], "that run deployed this build's binaries" in str(decision)) == (False, True)


def test_new_files_at_the_root_are_source_only_if_something_names_them(team):
    """A CI job writes its own files there. The entry point is named only by the command."""
    write_project(broken="")
    Path("lab.yaml").write_text(ENVIRONMENT.replace("path: app", "path: .").replace("main.sh", "launch.sh"))
    Path("app/main.sh").write_text(". plugins/*")
    commit = team.push()
    for file in map(Path, ("launch.sh", "plugins/first.sh", "app/new.sh", "junit.xml", "reports/summary.json")):
        file.parent.mkdir(exist_ok=True)
        file.write_text("true")
    edited = find_edited_sources(load_environment_file(Path("lab.yaml")), commit)
    assert edited == ("app/new.sh", "launch.sh", "plugins/first.sh")


@pytest.mark.parametrize(
    ("links", "edited", "is_used"),
    [
        ({"conf/a.ini": "../shared/a.ini"}, "shared/a.ini", True),
        ({"conf/a.ini": "../shared/a.ini"}, "shared/b.ini", False),
        ({"app/package": "../shared"}, "shared/b.ini", True),
        ({"app/package": "../lib", "lib/a.ini": "../shared/a.ini"}, "shared/a.ini", True),
        ({"conf/a.ini": "../lib/current", "lib/current": "../shared/a.ini"}, "lib/current", True),
        ({"conf/a.ini": "../lib/dir/a.ini", "lib/dir": "../shared"}, "shared/a.ini", True),
        ({"conf/a.ini": "../lib/dir/a.ini", "lib/dir": "../shared"}, "lib/dir", True),
        ({"conf/loop": "loop", "conf/up": ".", "conf/broken": "../none"}, "shared/a.ini", False),
    ],
)
def test_a_change_behind_a_symbolic_link_is_noticed(team, links, edited, is_used):
    """That holds for an uncommitted edit, and for a checkout of the commit that has it. A link can be edited too."""
    write_project(broken="")
    for name in ("shared/a.ini", "shared/b.ini", *links):
        Path(name).parent.mkdir(exist_ok=True)
        Path(name).symlink_to(links[name]) if name in links else Path(name).write_text(name)
    commit = team.push()
    Path(edited).unlink()
    Path(edited).symlink_to("../shared/b.ini") if edited in links else Path(edited).write_text("new")
    environment = load_environment_file(Path("lab.yaml"))
    assert find_edited_sources(environment, commit) == (edited,) * is_used
    fixed = team.push()
    assert find_other_checkout(environment, commit, None) == fixed * is_used


def test_an_edit_in_a_submodule_is_noticed(team):
    """The source directory is only a part of the submodule."""
    write_project(broken="")
    team.push()
    team.git("-c", "protocol.file.allow=always", "submodule", "--quiet", "add", str(Path.cwd()), "vendor")
    Path("lab.yaml").write_text(ENVIRONMENT.replace("path: app", "path: vendor/app"))
    commit, environment = team.push(), load_environment_file(Path("lab.yaml"))
    assert find_edited_sources(environment, commit) == ()
    Path("vendor/app/main.sh").write_text("true")
    assert find_edited_sources(environment, commit) == ("vendor",)
