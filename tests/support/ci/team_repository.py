"""A repository from `init --simulated` with an origin, in whose shallow clones tests run `ci` commands."""

import json
from pathlib import Path

from meshkit_chaos.cli.app import run
from meshkit_chaos.verdict.results import read_results
from tests.support.ci.pipelines.act_runner import git
from tests.support.run.in_process_cli import sample_sparsely


class TeamRepository:
    """``source`` is a developer's clone. ``log`` is what the last command printed on stderr."""

    def __init__(self, folder, monkeypatch, capsys):
        self.folder, self._monkeypatch, self._capsys = folder, monkeypatch, capsys
        self.source, self.origin, self.log, self._jobs = folder / "source", folder / "origin.git", "", 0
        git(folder, "init", "--quiet", "--bare", "--initial-branch=main", "origin.git")
        git(folder, "init", "--quiet", "--initial-branch=main", "source")
        self.git("remote", "add", "origin", f"file://{self.origin}")
        monkeypatch.chdir(self.source)
        assert run(["init", "--simulated"]) == 0
        sample_sparsely()
        Path(".gitignore").write_text("/chaos-*/\n")
        self.push()

    def git(self, *words):
        return git(self.source, *words).strip()

    def edit(self, name, old, new):
        text = (self.source / name).read_text()
        assert old in text
        (self.source / name).write_text(text.replace(old, new))

    def add_settings(self, lines):
        self.edit("chaos-project.yaml", "version: 1\n", f"version: 1\n{lines}\n")

    def slow_down(self):
        self.edit("simulated-mesh.yaml", "election: 1500ms", "election: 5600ms")

    def push(self, branch="main"):
        """Commit all changes to a branch, and return the commit."""
        self.git("checkout", "--quiet", "-B", branch)
        self.git("add", "--all")
        self.git("commit", "--quiet", "--allow-empty", "--message", "Change")
        self.git("push", "--quiet", "origin", branch)
        return self.git("rev-parse", "HEAD")

    def start_job(self, branch="main"):
        """Change into a new shallow clone of one branch."""
        self._jobs += 1
        git(self.folder, "clone", "--quiet", "--depth=1", f"--branch={branch}", f"file://{self.origin}", f"job-{self._jobs}")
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


def job_results():
    """Return the verdict of each `run` command of the job in the working directory."""
    return [read_results(log.parent).verdict for log in sorted(Path("chaos-results").glob("*/invocation.jsonl"))]
