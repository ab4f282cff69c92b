"""A new repository with the simulated starter project and a bare origin, for tests that run whole pipelines."""

import re
import subprocess
from pathlib import Path

from tests.support.ci.pipelines.act_runner import git
from tests.support.preloaded.commands import program_path, search_path

INSTALL = "meshkit-chaos --version"
"""An install command for jobs that already have the tool on their PATH."""
CLUSTERS = "{version: 1, clusters: [{id: eu, environment: simulated-mesh.yaml}, {id: us, environment: simulated-mesh.yaml}]}"


class StarterRepository:
    """``work`` is a developer's checkout of ``origin``. ``variables`` is a minimal process environment for jobs."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.work, self.origin = folder, folder / "work", folder / "origin.git"
        self.variables = {
            "PATH": search_path(),
            "HOME": str(folder),
            "MESHKIT_CHAOS_STATE": str(folder / "state"),
        }
        git(folder, "init", "--quiet", "--bare", "--initial-branch=main", "origin.git")
        git(folder, "init", "--quiet", "--initial-branch=main", "work")
        git(self.work, "remote", "add", "origin", str(self.origin))
        self.tool("init", "--simulated")

    def tool(self, *words: str) -> str:
        """Run a meshkit-chaos command that must succeed, and return its output."""
        done = subprocess.run(
            [program_path(), *words], cwd=self.work, env=self.variables, capture_output=True, text=True, check=False
        )
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout + done.stderr

    def push(self, message: str) -> str:
        """Commit everything to main, and return the commit."""
        git(self.work, "add", "--all")
        git(self.work, "commit", "--quiet", "--allow-empty", "--message", message)
        git(self.work, "push", "--quiet", "origin", "main")
        return git(self.work, "rev-parse", "HEAD").strip()

    def push_election(self, duration: str) -> str:
        """Push a system whose elections take this long, and return the commit."""
        file = self.work / "simulated-mesh.yaml"
        file.write_text(re.sub(r"election: \w+", f"election: {duration}", file.read_text()))
        return self.push("Change the elections")

    def push_older_build(self, platform: str) -> str:
        """Push the pipelines for two clusters, and then another commit. Return the first commit."""
        (self.work / "clusters.yaml").write_text(CLUSTERS)
        self.tool("pipelines", "init", platform, "--force", "--matrix=clusters.yaml", f"--install={INSTALL}")
        commit = self.push("Add clusters")
        self.push_election("1400ms")
        return commit

    def push_failure(self) -> str:
        """Push a limit that the simulated system misses, and return the commit."""
        file = self.work / "chaos-scenarios.yaml"
        file.write_text(file.read_text().replace("within: 5s}", "within: 500ms}", 1))
        return self.push("Tighten a limit")
