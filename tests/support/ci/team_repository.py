"""A repository from `init --simulated` with an origin, in whose shallow clones tests run `ci` commands."""

import contextlib
import json
from pathlib import Path

from meshkit_chaos.cli.app import run
from meshkit_chaos.verdict.results import read_results
from tests.support.gate.git_repository import commit_all, copy_template, git
from tests.support.gate.sample_project import edit_file
from tests.support.run.in_process_cli import sample_sparsely


class TeamRepository:
    """``source`` is a developer's clone. ``log`` is what the last command printed on stderr."""

    def __init__(self, folder, monkeypatch, capsys):
        self.folder, self._monkeypatch, self._capsys = folder, monkeypatch, capsys
        self.source, self.origin, self.log, self._jobs = folder / "source", folder / "origin.git", "", 0
        copy_template(_create_team, folder)
        monkeypatch.chdir(self.source)
        edit_file(".git/config", "../origin.git", f"file://{self.origin}")
        # Otherwise each fetch, commit and push of the jobs starts one more process.
        (folder / "gitconfig").write_text("[maintenance]\nauto = false\n[receive]\nautogc = false\n")
        monkeypatch.setenv("GIT_CONFIG_GLOBAL", str(folder / "gitconfig"))

    def git(self, *words):
        return git(*words, folder=self.source)

    def edit(self, name, old, new):
        edit_file(self.source / name, old, new)

    def add_settings(self, lines):
        self.edit("chaos-project.yaml", "version: 1\n", f"version: 1\n{lines}\n")

    def share_history_in_directory(self):
        """Push a project file whose jobs share a directory, which halves the cost of a job that is not about the branch."""
        self.edit("chaos-project.yaml", "git:origin#chaos-history", str(self.folder / "history"))
        self.push()

    def slow_down(self):
        self.edit("simulated-mesh.yaml", "election: 1500ms", "election: 5600ms")

    def push(self, branch="main"):
        """Commit all changes to a branch, and return the commit."""
        if (self.source / ".git/HEAD").read_text() != f"ref: refs/heads/{branch}\n":
            self.git("checkout", "--quiet", "-B", branch)
        commit = commit_all("Change", self.source)
        self.git("push", "--quiet", "origin", branch)
        return commit

    def start_job(self, branch="main"):
        """Change into a new shallow clone of one branch."""
        self._jobs += 1
        self.git(
            "clone",
            "--quiet",
            "--depth=1",
            "--template=",
            f"--branch={branch}",
            f"file://{self.origin}",
            f"../job-{self._jobs}",
        )
        self._monkeypatch.chdir(self.folder / f"job-{self._jobs}")

    def ci(self, command, *words):
        """Run a `ci` command, keep its JSON output in ``result``, and return its exit code."""
        self._capsys.readouterr()
        code = run(["ci", command, *words, "--format=json", *([] if command == "check" else ["--trusted-branch=main"])])
        out, self.log = self._capsys.readouterr()
        self.result = json.loads(out) if out else {"steps": [], "outputs": {}}
        return code

    def night(self, branch="main"):
        """Run the scenarios and report them in a new job. Return both exit codes."""
        self.start_job(branch)
        return self.ci("run"), self.ci("report")


def _create_team():
    git("init", "--quiet", "--bare", "--template=", "--initial-branch=main", "origin.git")
    git("config", "receive.autogc", "false", folder="origin.git")
    Path("origin.git/hooks").mkdir()
    git("init", "--quiet", "--template=", "--initial-branch=main", "source")
    with contextlib.chdir("source"):
        git("remote", "add", "origin", "../origin.git")
        assert run(["init", "--simulated"]) == 0
        sample_sparsely()
        Path(".gitignore").write_text("/chaos-*/\n")
        commit_all("Start")
        git("push", "--quiet", "origin", "main")


def job_results():
    """Return the verdict of each `run` command of the job in the working directory."""
    return [read_results(log.parent).verdict for log in sorted(Path("chaos-results").glob("*/invocation.jsonl"))]
