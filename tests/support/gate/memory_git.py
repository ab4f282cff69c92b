"""A git repository in memory, without merges or renames, which answers what the gate and a run ask git.

Only the queries are replaced. The code that interprets their answers is the product's.
``test_memory_repository.py`` checks that it leads to the same decisions as real git.
"""

import difflib
import hashlib
import posixpath
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path

from msgspec import structs

from meshkit_chaos.environments.tested_files.checkout import DELETED, Checkout
from meshkit_chaos.gate.evidence.branches import Branches
from meshkit_chaos.gate.evidence.scenarios import GitScenarios
from meshkit_chaos.history.files.changes import Change
from meshkit_chaos.history.importing.changes import parse_patch

IGNORED = "docs/"
"""The directory that git ignores."""


def hash_of(content):
    return hashlib.sha256(repr(content).encode()).hexdigest()[:40]


def read_tree(root):
    """Return the content of each file in a working tree that git does not ignore."""
    files = {str(path.relative_to(root)): path for path in sorted(root.rglob("*")) if path.is_file()}
    return {name: path.read_bytes() for name, path in files.items() if not name.startswith(IGNORED)}


@dataclass(frozen=True)
class Commit:
    parent: str
    files: dict[str, bytes]
    at: int


@dataclass
class Graph:
    """The commits by hash, and the tips of the branches, all of which count as pushed."""

    commits: dict[str, Commit] = field(default_factory=dict)
    branches: dict[str, str] = field(default_factory=dict)
    head: str = ""

    def resolve(self, name):
        """Return the hash for ``HEAD``, a branch or a hash, optionally followed by ``~N``, or else ""."""
        name, is_relative, steps = name.removeprefix("origin/").partition("~")
        commit = self.head if name == "HEAD" else self.branches.get(name) or (name if name in self.commits else "")
        return self.line(commit)[int(steps or 1)] if is_relative else commit

    def line(self, commit):
        """Return a commit and its ancestors, newest first."""
        return [commit, *self.line(self.commits[commit].parent)] if commit in self.commits else []

    def files(self, name):
        """Return the files of a commit or of a tree."""
        found = (commit.files for commit in self.commits.values() if hash_of(commit.files) == name)
        return self.commits[commit].files if (commit := self.resolve(name)) else next(found, {})

    def is_ancestor(self, commit, other):
        return commit in self.line(other)[1:]

    def merge_base(self, one, other):
        return next((commit for commit in self.line(one) if commit in self.line(other)), "")

    def diff(self, old, new):
        """Return the fingerprints of the edits between two commits."""
        before, after, patch = self.files(old), self.files(new), b""
        for path in sorted({path for path, _ in before.items() ^ after.items()}):
            versions = ([line + b"\n" for line in files.get(path, b"").splitlines()] for files in (before, after))
            patch += f"diff --git {path} {path}\n".encode() + b"".join(difflib.diff_bytes(difflib.unified_diff, *versions, n=2))
        return parse_patch(patch)

    def read_commit_diffs(self, _, commit, others, paths=()):
        excluded = {name for other in others for name in self.line(other)}
        diffs = {name: self.diff(self.commits[name].parent, name) for name in self.line(commit) if name not in excluded}
        return {name: diff for name, diff in diffs.items() if not paths or diff.keys() & paths}

    def read_change(self, root, commit, others):
        steps = self.read_commit_diffs(root, commit, others)
        base = self.line(commit)[len(steps)]
        return Change(commit=commit, base=base, squashed=self.diff(base, commit), steps=tuple(steps.values()))

    def describe(self, subject):
        """Return the build under test with its hash and date."""
        if not (commit := self.resolve(subject.commit)):
            return subject
        pairs = subject.pairs | {"commit": commit}
        return structs.replace(subject, pairs=pairs, full_hash=commit, committed=self.commits[commit].at)


@dataclass(frozen=True)
class MemoryCheckout(Checkout):
    """A working tree on disk, whose commits are in a graph."""

    graph: Graph

    def resolve(self, name, kind="commit"):
        if kind == "tree":
            return hash_of(files) if (files := self.graph.files(name)) else ""
        return self.graph.resolve(name)

    def read(self, commit, path):
        return self.graph.files(commit).get(posixpath.normpath(path))

    def list_commit(self, commit):
        return {path: hash_of(data) for path, data in self.graph.files(commit).items()}

    list_entries = list_commit

    def list_edits(self, commit):
        committed = self.list_commit(commit)
        on_disk = self.hash_files([*committed, *self.graph.files("HEAD")])
        return {path: digest for path, digest in on_disk.items() if digest != committed.get(path, DELETED)}

    def list_untracked(self):
        return [path for path in read_tree(self.root) if path not in self.graph.files("HEAD")]

    def list_ignored(self):
        return [IGNORED.rstrip("/")] * (self.root / IGNORED).exists()

    def hash_files(self, paths):
        return {path: hash_of(file.read_bytes()) if (file := self.root / path).is_file() else DELETED for path in paths}


class MemoryBranches(Branches):
    """The branches of a graph, with ``main`` as the policy's branch."""

    def __init__(self, graph, policy):
        self._graph, self._policy, self._trunk = graph, policy, graph.branches["main"]
        self._ref, self._remote, self._prefix = "origin/main", "origin", "refs/remotes/origin/"
        self._merge_base = self._fork_point = graph.merge_base  # they differ only after a merge

    def explain_unknown_commit(self, given, tested):
        return None

    def _tip(self, branch):
        return self._graph.branches.get(branch, "")

    def _list_containing(self, commit):
        return [name for name, tip in sorted(self._graph.branches.items()) if commit in self._graph.line(tip)]


class MemoryScenarios(GitScenarios):
    """The scenario files in a graph."""

    def __init__(self, checkout, policy, source, build):
        super().__init__(checkout, policy, source, build)
        self._graph, self._moved = checkout.graph, {}
        self.load_files = cache(lambda commit: self._load_scenario_files(self._first_with_same_yaml(commit)))

    def _first_with_same_yaml(self, commit):
        """Return the oldest commit that has the same YAML files, so that they are parsed once."""
        wanted = self._list_yaml(commit)
        return next((other for other in self._graph.commits if self._list_yaml(other) == wanted), commit)

    def _list_yaml(self, commit):
        return {path: data for path, data in self._graph.files(commit).items() if Path(path).suffix in (".yaml", ".yml")}

    def _grep(self, commit, options):
        words = [word.encode() for word in options if not word.startswith("-")]
        return {path for path, data in self._list_yaml(commit).items() if any(word in data for word in words)}

    def _find_renamed(self):
        commits = (commit for tip in (self.source.commit, self.source.trunk, self.build) for commit in self._graph.line(tip))
        renaming = (commit for commit in commits if any(b"was:" in data for data in self._list_yaml(commit).values()))
        return (defined for commit in renaming for defined in self.scenarios_at(commit) if defined.was)

    def _was_ever_tracked(self, path):
        return any(path in commit.files for commit in self._graph.commits.values())
