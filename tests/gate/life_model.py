"""A model-based test driver: seeded random events in a real git repository with a history, checked against ``life_oracle``.

``python tests/gate/life_model.py 0 2000`` checks a range of seeds.

``python tests/gate/life_model.py 17`` prints the commands of one seed.
"""

from __future__ import annotations

import contextlib
import io
import json
import os
import re
import shlex
import subprocess
import sys
import tempfile
from collections import Counter
from dataclasses import dataclass, field, replace
from itertools import pairwise
from pathlib import Path
from random import Random

import pytest
from life_oracle import Commit, Layout, Measurement, RepositoryModel, Scenario

from meshkit_chaos.cli import app

FAST, SLOW, STRICT, LAX = 1, 3, 2, 5
MAX_ADVICE_STEPS = 8
POLICY = 'version: 1\nmatch: commit\nsimulated: accepted\nrequirements: [{id: all, scenarios: ["*"]}]\n'
ROUTES = """version: 1
project: %s
channels: [{id: chat, webhook: {url: {env: HOOK}, secret: {env: HOOK_SECRET}}}]
routes: [{id: all, to: [chat]}]
"""
MESH = """version: 1
name: sim
kind: simulated
members: {count: 3, name: "node-${index}"}
ports: [client]
roles:
  leader:
    http: {method: POST, url: "http://${member.host}:${member.port.client}/v3/maintenance/status", body: "{}", path: leader,
           equals_path: header.member_id}
metrics: {url: "http://${member.host}:${member.port.client}/metrics", every: 500ms}
simulated: {election: %ds, rejoin: 200ms}
"""
SCENARIOS = """version: 1
environment: mesh.yaml
indicators:
  one-leader: {promql: sum(etcd_server_is_leader), good: "== 1"}
scenarios:
"""
SCENARIO = """  - id: {one.id}
    title: A killed leader is replaced
    steady_state: {{for: 2s, indicators: [one-leader]}}
    steps: [{{fault: kill, id: dies, target: {{role: leader}}, hold: {one.hold}s}}]
    objectives: [{{converge: one-leader, within: {one.limit}s}}]
"""
SECOND_METRIC = '  all-led: {promql: sum(etcd_server_has_leader), good: ">= 2"}\nscenarios:'
LAYOUTS = {
    "scenario_file": ("chaos-scenarios.yaml", "chaos/all.yaml"),
    "environment_file": ("mesh.yaml", "lab.yaml", "chaos/mesh.yaml"),
    "members": (3, 5),
    "second_metric": (False, True),
}
PEOPLE = {"--reason": "known", "--ticket": "T-1", "--author": "ann", "--approver": "bo", "--second-approver": "cy"}
BRANCHES = ("feature", "release/1.0", "release-notes")


@dataclass
class Findings:
    counts: Counter[str] = field(default_factory=Counter)
    wrong: list[str] = field(default_factory=list)


def environment_text(takes: int, layout: Layout) -> str:
    names = "etcd_server_is_leader" + ", etcd_server_has_leader" * layout.second_metric
    return (MESH % takes).replace("count: 3", f"count: {layout.members}").replace("500ms}", f"500ms, names: [{names}]}}")


def scenario_text(commit: Commit) -> str:
    layout = commit.layout
    head = SCENARIOS.replace("mesh.yaml", os.path.relpath(layout.environment_file, Path(layout.scenario_file).parent))
    texts = (SCENARIO.format(one=one) + f"    was: {one.was}\n" * bool(one.was) for one in commit.scenarios)
    return (head.replace("scenarios:", SECOND_METRIC) if layout.second_metric else head) + "".join(texts)


def write_files(commit: Commit) -> None:
    Path("chaos").mkdir(exist_ok=True)
    for name in (*LAYOUTS["scenario_file"], *LAYOUTS["environment_file"]):
        Path(name).unlink(missing_ok=True)
    Path(commit.layout.scenario_file).write_text(scenario_text(commit))
    Path(commit.layout.environment_file).write_text(environment_text(commit.takes, commit.layout))


class Repository:
    """A git repository in the working directory that random events act on. ``origin/*`` are plain refs, so pushing is free."""

    advice_steps = MAX_ADVICE_STEPS

    def __init__(self, seed: int, findings: Findings, *, echo: bool, advice: bool) -> None:
        self.seed, self.findings, self.echo, self.advice = seed, findings, echo, advice
        self.rng = Random(f"life/{seed}")
        self.life, self.branch = RepositoryModel(listed=self.rng.random() < 0.4), "main"
        self.lineages: dict[str, int] = {}
        self.tagged = ""
        self.labels: list[str] = []
        self.git("init", "-q", "-b", "main")
        self.git("config", "remote.origin.url", "https://git.invalid/team/alpha.git")
        Path(".gitignore").write_text("chaos-results/\n")
        Path("chaos-gate.yaml").write_text(POLICY + 'branches: [main, "release/*"]\n' * self.life.listed)
        Path("chaos-notify.yaml").write_text(ROUTES % "alpha")
        Path("slow-cluster.yaml").write_text((MESH % SLOW).replace("count: 3", "count: 5"))
        self.save(self.first_commit())

    def first_commit(self) -> Commit:
        return Commit((), (self.new_scenario(), self.new_scenario()), FAST)

    def start(self) -> None:
        self.run(self.tip, "run", "--subject", f"commit={self.tip}", "--subject", "branch=main")

    def write(self, commit: Commit) -> None:
        write_files(commit)

    def git(self, *words: str) -> str:
        self.log("git", *words)
        return subprocess.run(["git", *words], check=True, capture_output=True, text=True).stdout.strip()

    def tool(self, *words: str) -> tuple[int, str]:
        out, err = (io.TextIOWrapper(io.BytesIO(), encoding="utf-8", write_through=True) for _ in range(2))
        with contextlib.redirect_stdout(out), contextlib.redirect_stderr(err):
            code = app.run(list(words))
        self.log("meshkit-chaos", *words, f"-> {code}")
        assert code < 2 or (code == 2 and out.tell()), (self.seed, words, err.buffer.getvalue())
        return code, out.buffer.getvalue().decode()

    def log(self, *words: str) -> None:
        if self.echo:
            sys.stdout.write(" ".join(words) + "\n")

    def wrong(self, what: str) -> None:
        self.findings.wrong.append(f"seed {self.seed}: {what}")

    @property
    def tip(self) -> str:
        return self.life.branches[self.branch]

    @property
    def next_commit(self) -> Commit:
        return replace(self.life.commits[self.tip], parents=(self.tip,))

    @property
    def file_option(self) -> tuple[str, str]:
        return "--file", self.next_commit.layout.scenario_file

    def new_scenario(self, lineage: int | None = None, was: str = "", limit: int = STRICT) -> Scenario:
        name = f"s{len(self.lineages)}"
        self.lineages[name] = len(self.lineages) if lineage is None else lineage
        return Scenario(self.lineages[name], name, limit, was)

    def save(self, commit: Commit) -> None:
        """Commit to the current branch, and push."""
        self.write(commit)
        self.git("add", "-A")
        parents = [word for parent in commit.parents for word in ("-p", parent)]
        name = self.git("commit-tree", self.git("write-tree"), *parents, "-m", f"commit {len(self.life.commits)}")
        self.life.commits[name] = commit
        self.move_branch(name)

    def move_branch(self, commit: str) -> None:
        self.life.branches[self.branch] = commit
        self.git("update-ref", f"refs/remotes/origin/{self.branch}", commit)
        self.git("checkout", "-q", "-f", "-B", self.branch, commit)
        self.git("clean", "-q", "-f", "-d")

    def check_out(self, branch: str) -> None:
        start = self.life.branches.get(branch, self.tip)
        self.branch = branch
        self.move_branch(start)

    # Events

    def change_code(self) -> None:
        Path("code").write_text(str(len(self.life.commits)))
        self.save(replace(self.next_commit, takes=self.rng.choice([FAST, SLOW])))

    def change_scenarios(self) -> None:
        scenarios = list(self.next_commit.scenarios)
        one = scenarios.pop(self.rng.randrange(len(scenarios)))
        match self.rng.choice(["add", "rename", "rename and relax", "delete", "limit", "hold", "relax all", "relax all"]):
            case "add" if len(scenarios) < 2:
                scenarios += [one, self.new_scenario()]
            case "rename" | "rename and relax" as change:
                scenarios.append(self.new_scenario(one.lineage, one.id, one.limit if change == "rename" else LAX))
            case "delete" if scenarios:
                pass
            case "hold":
                scenarios.append(replace(one, hold=one.hold + 1))
            case "relax all":
                scenarios = [replace(other, limit=LAX) for other in (*scenarios, one)]
            case _:
                scenarios.append(replace(one, limit=STRICT + LAX - one.limit))
        self.save(replace(self.next_commit, scenarios=tuple(scenarios), takes=self.rng.choice([FAST, SLOW])))

    def change_layout(self) -> None:
        """Move files, or change the environment's members or metrics. The same commit may fix or break the system."""
        changes = {key: self.rng.choice(LAYOUTS[key]) for key in self.rng.sample(sorted(LAYOUTS), 2)}
        layout = replace(self.next_commit.layout, **changes)
        self.save(replace(self.next_commit, layout=layout, takes=self.rng.choice([FAST, SLOW])))

    def switch(self) -> None:
        self.check_out(self.rng.choice(["main", *BRANCHES]))

    def merge(self) -> None:
        """Merge or squash a branch into main, which either takes the branch's code and scenarios or keeps its own."""
        if self.branch != "main":
            other = self.tip
            self.check_out("main")
            content = self.life.commits[self.rng.choice([other, other, self.tip])]
            self.save(replace(content, parents=self.rng.choice([(self.tip,), (self.tip, other)])))

    def lose_branch(self) -> None:
        """Check the gate while a release branch is missing from the clone."""
        for name in sorted(self.life.branches.keys() & BRANCHES[1:]):
            self.git("update-ref", "-d", f"refs/remotes/origin/{name}")
            if self.life.measured[-1].commit == self.life.branches[name] and self.labels[-1] == name:
                self.ask(self.life.branches[name])
            self.git("update-ref", f"refs/remotes/origin/{name}", self.life.branches[name])

    def move_tag(self) -> None:
        self.tagged = self.tip
        self.git("tag", "-f", "rc")

    def test(self) -> None:
        """Run a nightly, a single shard, one scenario, or all scenarios in a slow cluster."""
        one = self.rng.choice(self.next_commit.scenarios).id
        shard = ["--shard", "1/2"] if len(self.next_commit.scenarios) > 1 else []
        part = self.rng.choice([[], [], [], [], shard, [one], ["--env", "slow-cluster.yaml"]])
        by_tag = self.rng.random() < 0.3
        if by_tag:
            self.move_tag()
        branch = self.branch if self.rng.random() < 0.75 else self.rng.choice([*BRANCHES, "main", "refs/tags/v1"])
        subject = ["--subject", f"commit={'rc' if by_tag else self.tip}", "--subject", f"branch={branch}"]
        code, out = self.run(self.tip, "run", *self.file_option, *part, "--seed", str(self.seed), *subject)
        if code == 1 and self.advice:
            self.reproduce(out)

    def test_other_project(self) -> None:
        """Import a passing run from a fork that shares the history and has the same commit hashes."""
        with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
            write_files(replace(self.next_commit, takes=FAST, layout=Layout()))
            Path("chaos-notify.yaml").write_text(ROUTES % "beta")
            self.tool("run", "--out", "out", "--subject", f"commit={self.tip}", "--subject", f"branch={self.branch}")
            self.tool("history", "import", "out")

    def test_in_wrong_checkout(self) -> None:
        """Test the tip of main, but record the result for its parent commit."""
        tip = self.life.commits[self.tip]
        if self.branch == "main" and tip.parents and self.life.commits[tip.parents[0]].layout == tip.layout:
            before = len(self.life.measured)
            self.run(
                tip.parents[0], "run", *self.file_option, "--subject", f"commit={tip.parents[0]}", "--subject", "branch=main"
            )
            if tip.takes == FAST != self.life.commits[tip.parents[0]].takes:
                self.life.measured[before:] = (replace(one, took=0, hold=0) for one in self.life.measured[before:])

    def override(self) -> None:
        """Add an override for the current commit, by hash or by tag. Only an override on main counts as reviewed."""
        commit, one, home = self.tip, self.rng.choice(self.next_commit.scenarios), self.branch
        name = "rc" if self.tagged == commit else commit
        self.check_out(self.rng.choice(["main", "main", home]))
        people = [word for pair in PEOPLE.items() for word in pair]
        accept = ["--within", "4s", "--subject", f"commit={name}", "--id", f"o{len(self.life.commits)}"]
        self.tool("gate", "override", one.id, "converge-one-leader", *accept, *people)
        self.save(self.next_commit)
        if self.branch == "main":
            self.life.accepted.add((commit, one.lineage))
        self.check_out(home)

    def release(self) -> None:
        tested = [one.commit for one in self.life.measured[-4:]]
        commit = self.rng.choice([self.tip, self.tagged or self.tip, *tested, *tested[-1:]])
        decision = self.ask(commit, "rc" if commit == self.tagged and self.rng.random() < 0.5 else commit)
        if not decision["open"] and self.advice and self.rng.random() < 0.5:
            self.follow(commit, decision)

    # Checks

    def run(self, commit: str, *words: str) -> tuple[int, str]:
        """Run and import an invocation, and record for the oracle what was really measured."""
        out = f"chaos-results/{len(list(Path('chaos-results').glob('*')))}"
        code, _ = self.tool(*words, "--out", out)
        self.labels.append(words[-1].removeprefix("branch="))
        assert code < 2, "a simulated run far from its limit is decided"
        self.tool("history", "import", out)
        took = SLOW if "slow-cluster.yaml" in words else self.life.commits[commit].takes
        text = Path(dict(pairwise(words)).get("--file", "chaos-scenarios.yaml")).read_text()
        for folder in Path(out).glob("runs/*"):
            limit, hold = (int(re.search(rf"(?s)id: {folder.name}\n.*?{key}: (\d+)", text)[1]) for key in ("within", "hold"))
            self.life.measured.append(Measurement(commit, self.lineages[folder.name], took, limit, hold))
        return code, out

    def ask(self, commit: str, name: str = "", *more: str) -> dict:
        refs = ["--policy-ref", "origin/main", "--overrides-ref", "origin/main", *more]
        decision = json.loads(self.tool("gate", "check", *refs, "--subject", f"commit={name or commit}", "--format", "json")[1])
        allowed = self.life.may_release(commit)
        self.log(*(f"\n    {one['scenario']} {one['code']}: {one['sentence']} | {one['remedy']}" for one in decision["items"]))
        self.findings.counts.update(["open" if decision["open"] else "closed", *["forbidden"] * (not allowed)])
        if decision["open"] and not allowed:
            self.wrong(f"the gate opened for {commit}")
        return decision

    def follow(self, commit: str, decision: dict) -> None:
        """Follow the gate's advice until it opens, and record a finding if it never does."""
        home, stated = self.branch, ()
        self.findings.counts["followed"] += 1
        for _ in range(self.advice_steps):
            item = next(one for one in decision["items"] if one["code"] not in {"passed", "waived"})
            if item["remedy"].startswith("release commit "):
                commit = item["remedy"].split()[2]
            elif "--subject branch=NAME" in item["remedy"]:  # a run named a branch that never existed
                stated = ("--subject", "branch=main")
            elif item["commands"]:
                self.carry_out(commit, self.rng.choice(item["commands"]), item["remedy"])
            else:
                break
            if (decision := self.ask(commit, "", *stated))["open"]:
                break
        if not decision["open"]:
            self.wrong(f"dead end: {item['sentence']}; {item['remedy']}")
        self.check_out(home)

    def merge_override(self, line: str) -> None:
        words = shlex.split(line)[1:]
        self.check_out("main")
        self.tool(*(PEOPLE[option] if word == "…" else word for option, word in zip(["", *words], words, strict=False)))
        self.save(self.next_commit)

    def carry_out(self, commit: str, line: str, remedy: str) -> None:
        if " gate override " in line:
            self.merge_override(line)
            self.life.accepted.add((commit, self.lineages[line.split()[3]]))
            return
        self.git("checkout", "-q", "-f", "--detach", commit)
        self.git("clean", "-q", "-f", "-d")
        for keys, file in re.findall(r"copy only (.+?) from \S+ of commit \w+ into ([^\s,]+)", remedy):
            own = self.life.commits[commit]
            changes = {"members": 5} if "members" in keys else {}
            changes |= {"second_metric": True} if "metrics.names" in keys else {}
            Path(file).write_text(environment_text(own.takes, replace(own.layout, **changes)))
        for program, *words in map(shlex.split, line.split(" && ")):
            if program == "git":
                self.git(*words)
            else:
                self.run(commit, *words)

    def reproduce(self, out: str) -> None:
        """Check that the command in each message about a failed run reproduces the failure."""
        for line in re.findall(r'"command": ?"([^"]+)"', self.tool("notify", "preview", out)[1]):
            self.findings.counts["reproduced"] += 1
            if self.tool(*shlex.split(line)[1:], "--out", f"{out}-again-{self.findings.counts['reproduced']}")[0] != 1:
                self.wrong(f"the command does not show the failure: {line}")

    def live(self) -> None:
        changes = [self.change_code, self.change_scenarios, self.change_scenarios, self.switch, self.switch, self.merge]
        changes += [self.change_layout]
        for _ in range(3):
            for event in self.rng.choices(changes, k=self.rng.randint(1, 3)):
                event()
            if self.rng.random() < 0.85:
                self.test()
            afterwards = [self.override, self.test_other_project, self.change_scenarios, self.change_code, self.switch]
            afterwards += [self.change_layout, self.change_layout, self.test_in_wrong_checkout]
            for event in self.rng.choices([*afterwards, self.move_tag, self.move_tag], k=self.rng.randint(0, 2)):
                event()
            self.lose_branch()
            self.release()


def check_seeds(seeds: range, *, echo: bool = False, advice: bool = True, model: type[Repository] = Repository) -> Findings:
    """Run the model for each seed and return the findings.

    Without ``advice``, it checks only that the gate never opens wrongly, which also works with earlier releases.
    """
    findings = Findings()
    people = {f"GIT_{who}_{what}": "x@example" for who in ("AUTHOR", "COMMITTER") for what in ("NAME", "EMAIL")}
    for seed in seeds:
        with tempfile.TemporaryDirectory(dir="/dev/shm" if Path("/dev/shm").is_dir() else None) as folder:
            places = {"MESHKIT_CHAOS_HISTORY": f"{folder}/history", "MESHKIT_CHAOS_STATE": f"{folder}/state"}
            Path(folder, "alpha").mkdir()
            variables = {**people, **places, "GIT_CONFIG_GLOBAL": os.devnull}
            with pytest.MonkeyPatch.context() as patch:
                patch.chdir(Path(folder, "alpha"))
                for name, value in variables.items():
                    patch.setenv(name, value)
                repository = model(seed, findings, echo=echo, advice=advice)
                repository.start()
                try:
                    repository.live()
                except AssertionError as error:
                    repository.wrong(f"a command failed: {error}")
    return findings


def main(model: type[Repository]) -> None:
    numbers = [int(word) for word in sys.argv[1:]]
    found = check_seeds(
        range(*numbers) if numbers[1:] else range(numbers[0], numbers[0] + 1), echo=not numbers[1:], model=model
    )
    sys.stdout.write("\n".join([*found.wrong, f"{dict(found.counts)}, wrong: {len(found.wrong)}\n"]))
    sys.exit(bool(found.wrong))


if __name__ == "__main__":
    main(Repository)
