"""Tests for ``bisect`` and ``compare`` on real repositories: what is built, which YAML files apply, and what is rejected."""

import json
import re
import shlex
import signal
from pathlib import Path

import click
import pytest
from msgspec import structs

from meshkit_chaos.bisect.commit_runner import CommitOptions, open_commit_runner
from meshkit_chaos.bisect.search_loop import TrialStore
from meshkit_chaos.cli.app import cli, run
from meshkit_chaos.history.opening import open_remote_store
from meshkit_chaos.run.builds.repository import SourceRepository
from meshkit_chaos.run.builds.worktrees import open_worktrees
from meshkit_chaos.scenario.affected import parse_module_table
from tests.support.bisect.made_up_histories import make_objective_result, make_trial
from tests.support.bisect.made_up_repository import MadeUpRepository, election_timeout_header
from tests.support.paths import ROOT

Capture = pytest.CaptureFixture[str]
OPTIONS = CommitOptions(
    file=Path("chaos-scenarios.yaml"), environment=None, source=None, variables={}, out=Path("out"), allow_commands=True
)


def test_each_commit_is_built_once_from_its_own_clean_source(
    repository: MadeUpRepository, caplog: pytest.LogCaptureFixture
) -> None:
    """Every build uses the bad commit's YAML files. Uncommitted changes are neither used nor touched."""
    broken = repository.commit("Half a thought", {"version.h": "#error not yet\n"})
    repository.harmless(1)
    repository.edit("Ask more", "chaos-scenarios.yaml", "900ms", "800ms")
    for name in ("mesh.c", "mesh.yaml", "chaos-scenarios.yaml"):
        Path(name).write_text("work in progress")
    caplog.set_level("INFO", "meshkit_chaos")
    source = OPTIONS.repository()
    commits = source.load_range(source.commit("good"), source.commit("HEAD")).commits
    for _ in range(2):
        with open_commit_runner(OPTIONS, source, documents_of=commits[-1]) as runner:
            builds = {commit.id: runner.builds.get_or_build(commit) for commit in commits}
            assert str(runner.scenarios.scenarios[0].objectives[0].within) == "800ms"
    log_text = caplog.text
    assert log_text.count("building") == 4
    assert f"mesh.yaml from commit {commits[-1].short}" in log_text
    assert "exited with code 1" in builds[broken].problem
    assert {path.name for path in Path("out/builds/sha256").iterdir()} == {one.identity for one in builds.values()} - {None}
    assert Path("mesh.c").read_text() == "work in progress"
    assert len(repository.git("worktree", "list").splitlines()) == 1


def test_merges_and_reverts_are_read_from_git(repository: MadeUpRepository) -> None:
    """Reverts and merges are recognised, including a branch that started before the good commit."""
    repository.git("switch", "--quiet", "--create", "side")
    side = repository.commit("Wait longer", election_timeout_header(400))
    repository.git("switch", "--quiet", "main")
    good, mistake = repository.harmless(2)
    repository.git("revert", "--no-edit", mistake)
    revert = repository.head
    repository.git("merge", "--no-edit", "side")
    source = OPTIONS.repository()
    history = source.load_range(source.commit(good), source.commit("HEAD"))
    at = history.position
    assert history.reverted_by == {at[mistake]: at[revert]}
    assert (history.find_merge_commit(at[side]), history.find_merge_commit(at[revert])) == (history.bad, None)


def test_changed_scenario_is_reported_and_no_code_is_blamed(repository: MadeUpRepository, capsys: Capture) -> None:
    """If only the scenario changed, bisect says so without a run. The commit subject is escaped in the HTML report."""
    repository.edit("<script>Ask more", "chaos-scenarios.yaml", "900ms", "500ms")
    assert run(["bisect", "--good", "good", "--allow-commands", "--format", "json"]) == 0
    result = json.loads(capsys.readouterr().out)
    assert (result["outcome"], result["runs"]) == ("same-build", 0)
    assert result["notes"][0].startswith(f"The scenario file or its environment changed in {repository.head[:10]}")
    assert "&lt;script&gt;Ask more" in Path("chaos-bisect/bisect.html").read_text()


def test_a_good_commit_suffices_before_the_jobs_history_exists(repository, monkeypatch):
    """A history that the command itself names must exist, because its name may be mistyped."""
    repository.edit("Ask more", "chaos-scenarios.yaml", "900ms", "500ms")
    monkeypatch.setenv("MESHKIT_CHAOS_HISTORY", "not-yet")
    assert run(["bisect", "--good", "good", "--allow-commands", "--history", "typo"]) == 2
    assert run(["bisect", "--allow-commands"]) == 2
    assert run(["bisect", "--good", "good", "--allow-commands"]) == 0


@pytest.mark.parametrize(
    ("words", "code", "told"),
    [
        ("bisect", 4, "bisect needs a commit on which the scenario passes"),
        ("bisect --good nowhere", 4, "'nowhere' is not a commit"),
        ("bisect --good=--all", 4, "'--all' is not a commit"),
        ("bisect --good HEAD", 4, "are both"),
        ("bisect --good good --certainty 100%", 4, "from 50% to 99.9%"),
        ("bisect --good good --source ..", 4, "is not in a git checkout"),
        ("bisect --good good --objective other", 4, "available: converge-one-leader"),
        ("bisect --good good", 2, "add --allow-commands"),
        ("bisect --good good --allow-commands", 2, "does not build: mesh: the build exited with code 1"),
    ],
)
def test_invalid_search_is_rejected_with_a_hint(
    repository: MadeUpRepository, capsys: Capture, words: str, code: int, told: str
) -> None:
    """An impossible search prints what to do and writes no result."""
    repository.commit("Half a thought", {"version.h": "#error not yet\n"})
    assert run(words.split()) == code
    assert told in capsys.readouterr().err
    assert not Path("chaos-bisect/bisect.json").exists()


@pytest.mark.parametrize(
    ("changed", "table", "code", "told"),
    [
        ("docs/a b.md", "\ufeffdocs/: []\r\n'*.h': [leadership]\r\n", 0, "does not touch the modules"),
        ("version.h", "docs/: []\n'*.h': [leadership]", 2, "does not build"),
        ("unknown.txt", "docs/: []", 0, "produce identical binaries"),
        ("version.h", "'*.h': [leadershp]", 4, "chaos-modules.yaml:1:9: error: no scenario has the module 'leadershp'"),
    ],
)
def test_module_table_selects_scenarios_to_compare(
    repository: MadeUpRepository, changed: str, table: str, code: int, told: str
) -> None:
    """A path that the table does not list selects every scenario. Any outcome is written to the pull request text."""
    repository.commit("A change", {changed: "#error not yet\n"})
    Path("chaos-modules.yaml").write_bytes(table.encode())
    assert run(["compare", "good", "HEAD", "--changed", "--allow-commands"]) == code
    assert told in Path("chaos-compare/compare.md").read_text()


@pytest.mark.parametrize("remote", ["shared", "git:.#chaos-bisect"])
def test_machines_share_their_trials(repository: MadeUpRepository, remote: str) -> None:
    """Trials synchronise in any order, and those of a different search stay separate."""
    logs = [TrialStore(Path(name), question=name == "other", commits={"c1"}) for name in ("first", "second", "other")]
    for number, log in enumerate(logs):
        log.add(structs.replace(make_trial(make_objective_result(1)), id=str(number), commit="c1"))
    for log in (*logs, logs[0]):
        with open_remote_store(remote) as shared:
            log.sync_with(shared)
    assert [[trial.id for trial in log.trials] for log in logs] == [["0", "1"], ["0", "1"], ["2"]]
    assert TrialStore(Path("first"), question=False, commits={"c1"}).trials == logs[0].trials


def test_results_directory_allows_one_command_at_a_time(repository: MadeUpRepository) -> None:
    """A second command is rejected and leaves the first one's worktrees alone."""
    repository.harmless(1)
    source = SourceRepository.discover(repository.folder)
    with (
        open_worktrees(Path("chaos-bisect"), source) as worktrees,
        worktrees.checked_out(source.commit("HEAD"), purpose="build") as root,
    ):
        assert "another command is using" in repository.tool("bisect", "--good", "good", code=2)[1]
        assert (root / "mesh.c").is_file()


def test_interrupted_search_can_resume_on_another_machine(repository: MadeUpRepository) -> None:
    """A signal ends the search like an exhausted budget, and its shared trials can be reused elsewhere."""
    repository.commit("Wait longer", election_timeout_header(1400))
    repository.harmless(5)
    words = ("bisect", "--good", "good", "--share", "../exchange")
    with repository.start(*words) as process:
        assert any(" fail, " in line for line in process.stderr)
        process.send_signal(signal.SIGTERM)
        assert "The search was interrupted. Run the same command again to resume" in process.communicate()[0]
    assert process.returncode == 2
    result = repository.result(*words, "--out", "elsewhere", "--for", "0s", code=2)
    assert (result["outcome"], result["tried"][-1]["runs"][-1]["failed"]) == ("unfinished", True)
    assert result["notes"][-1].startswith("The budget of 0s is used up")


def test_commands_and_table_in_the_manual_are_valid() -> None:
    """Every command line in the bisect guide parses, and so does its module table."""
    page = (ROOT / "docs/follow-up/bisect.md").read_text(encoding="utf-8")
    lines = re.findall(r"meshkit-chaos (bisect|compare|comment) (.*)", page)
    assert len(lines) >= 5
    for name, rest in lines:
        cli.get_command(click.Context(cli), name).make_context(name, shlex.split(rest, comments=True))
    table = page.rpartition("```yaml\n")[2].partition("```")[0]
    assert parse_module_table(table.encode(), path="", modules={"gossip", "leadership"})["docs/"] == []


def test_commit_that_does_not_start_does_not_end_search(repository: MadeUpRepository) -> None:
    """The run of such a commit has no verdict and records the reason."""
    repository.edit("One more argument", "mesh.c", "count != 4", "count != 5")
    result = repository.result("bisect", "--good", "good", "--runs", "1", code=2)
    assert "could not be deployed" in result["tried"][-1]["problem"]
