"""Seeded random events in a real git repository with a history. Each gate decision must agree with ``life_oracle``.

``python -m tests.support.gate.life_model 0 2000`` checks a range of seeds.

``python -m tests.support.gate.life_model 17`` prints the commands of one seed.
"""

import contextlib
import io
import json
import os
import re
import shlex
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from itertools import count
from pathlib import Path
from random import Random

import pytest

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.cli import app
from meshkit_chaos.gate.decision.evidence import Announcement, PlannedRuns
from meshkit_chaos.gate.evidence.announcements import store_announcement, store_report
from meshkit_chaos.gate.policy.required import Place
from meshkit_chaos.history.opening import open_history
from tests.support.gate.life_oracle import CLUSTERS, DAY, HOUR, Commit, Life, LostJob, Override, Result, Scenario
from tests.support.gate.sample_project import FAST, LAX, MESH, POLICY, SCENARIO, SCENARIOS, SLOW, STRICT
from tests.support.seeds import parse_seeds

PROJECT = """version: 1
clusters: [{id: eu, environment: mesh.yaml}, {id: us, environment: us.yaml}]
stamps: [mesh.yaml, us.yaml]
"""
"""Under ``stamps``, the model can make any run of a commit slow."""
FILES = {"eu": "mesh.yaml", "us": "us.yaml"}
PEOPLE = {
    "--reason": "known",
    "--ticket": "T-1",
    "--author": "ann",
    "--by": "ann",
    "--approver": "bo",
    "--second-approver": "cy",
}
RELEASE = "release/1"
BUTTONS = ("merge", "rebase", "squash", "cherry-pick", "abandon")


@dataclass
class Findings:
    counts: Counter[str] = field(default_factory=Counter)
    wrong: list[str] = field(default_factory=list)


class Clock:
    """The wall clock. It starts at 02:00 UTC, and the model moves it so that no event is near a limit."""

    def __init__(self) -> None:
        self._real = time.time_ns
        self.offset = 2 * HOUR - self._real() / 10**9 % DAY

    def time_ns(self) -> int:
        return self._real() + int(self.offset * 10**9)

    @property
    def now(self) -> float:
        return self.time_ns() / 10**9


class Repository:
    """A git repository in the working directory that random events act on. ``origin/*`` are plain refs, so pushing is free."""

    advice_steps = 8

    def __init__(self, seed: int, findings: Findings, clock: Clock, *, echo: bool) -> None:
        self.seed, self.findings, self.clock, self.echo = seed, findings, clock, echo
        self.rng = Random(f"life/{seed}")
        self.life, self.branch = Life(listed=self.rng.random() < 0.5), "main"
        self.lineages: dict[str, int] = {}
        self.last_runs: dict[tuple[str, str], str] = {}
        self.numbers = count()
        self.portable: list[tuple[str, int]] = []
        """The commits of main that add one file, each with that change."""
        self.git("init", "-q", "-b", "main", "--template=")
        self.git("config", "core.logAllRefUpdates", "false")
        Path(".gitignore").write_text("chaos-results/\n")
        self.save(self.first_commit())

    def first_commit(self) -> Commit:
        Path("chaos-gate.yaml").write_text(POLICY + 'branches: [main, "release/*"]\n' * self.life.listed)
        Path("chaos-project.yaml").write_text(PROJECT)
        return Commit(scenarios=(replace(self.new_scenario(), spread=self.rng.random() < 0.6),))

    def write(self, commit: Commit) -> None:
        keys = ((one, f"    was: {one.was}\n" * bool(one.was) + "    spread: 3s\n" * one.spread) for one in commit.scenarios)
        Path("chaos-scenarios.yaml").write_text(SCENARIOS + "".join(SCENARIO.format(one=one) + more for one, more in keys))
        Path("main.c").write_text("committed")
        for name in FILES.values():
            Path(name).write_text(MESH % FAST)

    def git(self, *words: str) -> str:
        dates = dict.fromkeys(("GIT_AUTHOR_DATE", "GIT_COMMITTER_DATE"), f"{int(self.clock.now)} +0000")
        return subprocess.run(
            ["git", "-c", "maintenance.auto=false", *words], check=True, capture_output=True, text=True, env=os.environ | dates
        ).stdout.strip()

    def tool(self, *words: str) -> tuple[int, str]:
        out, err = (io.TextIOWrapper(io.BytesIO(), encoding="utf-8", write_through=True) for _ in range(2))
        with contextlib.redirect_stdout(out), contextlib.redirect_stderr(err):
            code = app.run(list(words))
        self.log("meshkit-chaos", *words, f"-> {code}")
        assert code < 2 or (code == 2 and out.tell()), (self.seed, words, err.buffer.getvalue())
        return code, out.buffer.getvalue().decode()

    def log(self, *words: object) -> None:
        if self.echo:
            sys.stdout.write(" ".join(map(str, words)) + "\n")

    def wrong(self, what: str) -> None:
        self.findings.wrong.append(f"seed {self.seed}: {what}")

    @property
    def tip(self) -> str:
        return self.life.branches[self.branch]

    @property
    def next_commit(self) -> Commit:
        return replace(self.life.commits[self.tip], parents=(self.tip,), branch=self.branch)

    def new_scenario(self) -> Scenario:
        name = f"s{len(self.lineages)}"
        self.lineages[name] = len(self.lineages)
        return Scenario(self.lineages[name], name, STRICT, hold=5 + 5 * self.lineages[name])

    def save(self, commit: Commit) -> None:
        """Commit to the current branch, and push."""
        self.write(commit)
        self.git("add", "-A")
        self.git("commit", "-q", "--allow-empty", "-m", f"commit {len(self.life.commits)}")
        self.push(commit)

    def push(self, commit: Commit) -> None:
        name = self.life.branches[self.branch] = self.git("rev-parse", "HEAD")
        self.life.commits[name] = commit
        (ref := Path(".git/refs/remotes/origin", self.branch)).parent.mkdir(parents=True, exist_ok=True)
        ref.write_text(f"{name}\n")
        self.log("committed", name, commit)

    def check_out(self, branch: str) -> None:
        if branch != self.branch:
            self.git("checkout", "-q", "-B", branch, self.life.branches.setdefault(branch, self.tip))
            self.branch = branch

    # Events

    def change_code(self, file: str = "") -> None:
        """Add a file, so that no two changes conflict."""
        change = next(self.numbers)
        Path(file or f"code-{change}").write_text(f"{change}\n")
        self.save(self.with_changes({change}))
        self.portable += [(self.tip, change)] * (self.branch == "main" and not file)

    def with_changes(self, changes: set[int] | frozenset[int]) -> Commit:
        return replace(self.next_commit, system=self.next_commit.system | changes)

    def bump_dependency(self) -> None:
        self.change_code("requirements.txt")

    def pull_request(self) -> None:
        """Test a branch of main, and press one of the merge buttons. Its commits may then vanish, as in a CI clone."""
        home, name, button = self.branch, f"pr{next(self.numbers)}", self.rng.choice(BUTTONS)
        self.findings.counts[button] += 1
        self.check_out("main")
        self.check_out(name)
        steps = []
        for _ in range(self.rng.randint(1, 2)):
            before = self.next_commit.system
            self.change_code()
            steps.append((self.tip, self.next_commit.system - before))
            self.test(slow=0.5)
        head, changes = self.tip, self.next_commit.system
        self.check_out("main")
        self.rng.choice([self.change_code, self.change_documentation, lambda: None])()
        if button in ("merge", "squash"):
            self.git("merge", "-q", *(("--no-ff", "--no-commit") if button == "merge" else ("--squash",)), name)
            self.save(replace(self.with_changes(changes), parents=(self.tip, *[head] * (button == "merge"))))
        for commit, change in {"rebase": steps, "cherry-pick": steps[-1:]}.get(button, ()):
            self.pick(commit, change)
        self.git("branch", "-qD", name)
        self.git("update-ref", "-d", f"refs/remotes/origin/{name}")
        if self.rng.random() < 0.6:
            for left in ("ORIG_HEAD", "AUTO_MERGE"):
                Path(".git", left).unlink(missing_ok=True)
            self.git("prune")
        self.check_out(home)

    def pick(self, commit: str, changes: frozenset[int]) -> None:
        self.git("cherry-pick", "--no-commit", commit)
        self.save(self.with_changes(changes))

    def backport(self) -> None:
        """Cherry-pick main's last change to the release branch."""
        if self.branch == RELEASE and self.portable and self.portable[-1][1] not in self.next_commit.system:
            self.pick(self.portable[-1][0], frozenset(self.portable[-1][1:]))

    def change_documentation(self) -> None:
        Path("README.md").write_text(self.rng.choice(["a", "b"]))
        self.save(self.next_commit)

    def change_scenarios(self) -> None:
        """Change the scenarios of main, or the limits of the release branch."""
        *others, one = self.rng.sample(self.next_commit.scenarios, len(self.next_commit.scenarios))
        match self.rng.choice(["add or delete", "rename", "limit", "hold"] if self.branch == "main" else ["limit"]):
            case "add or delete":
                changed = [] if others else [one, self.new_scenario()]
            case "rename":
                self.lineages[name := f"s{len(self.lineages)}"] = one.lineage
                changed = [replace(one, id=name, was=one.id)]
            case "hold":
                changed = [replace(one, hold=one.hold + 1)]
            case _:
                changed = [
                    replace(one, limit=STRICT + LAX - one.limit if self.life.listed or self.branch == "main" else STRICT)
                ]
        self.save(replace(self.next_commit, scenarios=(*others, *changed)))

    def switch(self) -> None:
        """Continue on the other branch. A new release branch gets a hotfix."""
        is_new = RELEASE not in self.life.branches
        self.check_out(RELEASE if self.branch == "main" else "main")
        if is_new:
            self.change_code()

    def test(self, slow: float = 0.25) -> None:
        """Run a night. A cluster may be slow, have an uncommitted edit, run on a developer's machine, or lose its job."""
        for cluster in [one for one in CLUSTERS if self.rng.random() < 0.93]:
            took, edited, in_ci = SLOW if self.rng.random() < slow else FAST, self.rng.random() < 0.1, self.rng.random() < 0.7
            url = f"https://ci.example/{next(self.numbers)}" * in_ci
            if (is_announced := in_ci and self.next_commit.is_protected) and self.announce(url, cluster):
                continue
            Path(FILES[cluster]).write_text(MESH % took)
            if edited:
                Path("main.c").write_text(f"edit {len(self.life.results)}")
            labels = {"commit": self.tip, "branch": self.branch, "cluster": cluster, "trigger": "nightly"}
            words = ["run", "--env", FILES[cluster], *(f"--subject={key}={value}" for key, value in labels.items())]
            with pytest.MonkeyPatch.context() as patch:
                patch.setenv("BUILD_URL", url)
                self.record(self.tip, self.next_commit.scenarios, words, took=took, edited=edited)
            self.write(self.next_commit)
            if is_announced:
                with open_history(os.environ["MESHKIT_CHAOS_HISTORY"]) as history:
                    store_report(history.store, commit=self.tip, ci_run=url, clock=SystemClock())

    def announce(self, url: str, cluster: str) -> bool:
        """Announce a job, and return whether it gets lost."""
        runs = PlannedRuns(file="chaos-scenarios.yaml", places=(Place(cluster=cluster, path=FILES[cluster]),))
        with open_history(os.environ["MESHKIT_CHAOS_HISTORY"], make=True) as history:
            known = history.store.names("announcements")
            store_announcement(history.store, Announcement(commit=self.tip, at=0, ci_run=url, runs=(runs,)), SystemClock())
            (name,) = history.store.names("announcements") - known
        if is_lost := self.rng.random() < 0.12:
            self.life.lost.append(LostJob(Path(name).name.partition("-")[0], self.tip, self.clock.now))
            self.log("   ", self.life.lost[-1])
        return is_lost

    def override(self) -> None:
        """Merge an override for the last slow result. It may accept too little."""
        if slow := [one for one in self.life.results if one.took == SLOW and self.life.commits[one.commit].is_protected]:
            accept = f"--within {self.rng.choice([2.5, 4, 4])}s --subject commit={slow[-1].commit} --id o{next(self.numbers)}"
            people = " ".join(f"{option} …" for option in PEOPLE if option != "--by")
            self.merge_entry(f"meshkit-chaos gate override {slow[-1].scenario.id} converge-one-leader {accept} {people}")

    def spoil(self) -> None:
        """Declare the last slow result as spoiled, with or without a second person."""
        if slow := [one for one in self.life.results if one.took == SLOW and one.invocation not in self.life.voided]:
            if self.rng.random() < 0.7:
                self.merge_entry(f"meshkit-chaos history invalidate {slow[-1].invocation} --reason … --by … --approver …")
            elif slow[-1].took > slow[-1].scenario.limit:
                self.tool("history", "invalidate", self.last_runs[slow[-1].invocation, slow[-1].scenario.id], "--reason=noise")
                self.life.invalidated.add(slow[-1])

    def release(self) -> None:
        tested = [one.commit for one in self.life.results if self.life.commits[one.commit].is_protected][-6:]
        build = self.rng.choice([*[self.tip] * 4, *tested, *tested[-1:] * 3])
        if self.life.results and not (decision := self.ask(build))["open"] and self.rng.random() < 0.4:
            self.follow(build, decision)

    # Checks

    def record(self, commit: str, scenarios: tuple[Scenario, ...], words: list[str], *, took: int, edited: bool) -> None:
        """Run and import an invocation, and tell the oracle what really happened."""
        out, seed = f"chaos-results/{(number := next(self.numbers))}", f"--seed={1000 * number}"
        _, text = self.tool(*words, "--out", out, seed, "--format=json")
        self.tool("history", "import", out)
        cluster = re.search(r"cluster=(\w+)", " ".join(words))[1]
        verdict, in_ci = json.loads(text), bool(os.environ.get("BUILD_URL"))
        for found in verdict["scenarios"] if "--offset" not in words else ():  # such a pass never counts
            scenario, name = next(one for one in scenarios if one.id == found["scenario"]), verdict["invocation"]
            self.last_runs[name, scenario.id] = found["runs"][-1]
            ran = Result(name, commit, scenario, cluster, self.clock.now, took, len(found["runs"]), edited, in_ci)
            self.life.results.append(ran)
            self.log("   ", ran)

    def ask(self, build: str) -> dict:
        decision = json.loads(self.tool("gate", "check", "--subject", f"commit={build}", "--format", "json")[1])
        broken = self.life.broken_rules(build, self.clock.now)
        named = {one["rule"] for one in decision["items"] if one["code"] not in ("passed", "waived")}
        self.log(*(f"    {one['scenario']} {one['code']}: {one['sentence']} | {one['remedy']}\n" for one in decision["items"]))
        self.findings.counts.update(["open" if decision["open"] else "closed", *(f"rule {one}" for one in named)])
        if decision["open"] == bool(broken) or not named <= broken:
            self.wrong(f"for {build}, the gate names the rules {sorted(named)}, and the oracle {sorted(broken)}")
        return decision

    def follow(self, build: str, decision: dict) -> None:
        """Follow the gate's advice until it opens, and record a finding if it never does (rule 10)."""
        self.findings.counts["followed"] += 1
        for _ in range(self.advice_steps):
            item = next(one for one in decision["items"] if one["code"] not in {"passed", "waived"})
            if item["remedy"].startswith("release commit "):
                build = item["remedy"].split()[2]
            for line in self.choose_commands(item["commands"]):
                self.carry_out(build, line)
            if (decision := self.ask(build))["open"]:
                return
        self.wrong(f"dead end: {item['sentence']}; {item['remedy']}")

    def choose_commands(self, commands: list[str]) -> list[str]:
        return [line for line in commands if " run " in line] or commands

    def carry_out(self, build: str, line: str) -> None:
        if " gate override " in line or " history invalidate " in line:
            self.merge_entry(line)
        else:
            self.record(build, self.life.required(build), shlex.split(line)[1:], took=FAST, edited=False)

    def merge_entry(self, line: str) -> None:
        """Run a command that writes the overrides file, and merge that into main."""
        words, home = shlex.split(line)[1:], self.branch
        self.check_out("main")
        filled = (PEOPLE[option] if word == "…" else word for option, word in zip(["", *words], words, strict=False))
        self.tool(*filled)
        self.save(self.next_commit)
        self.check_out(home)
        if voided := re.search(r"invalidate (\w+)", line):
            self.life.voided.add(voided[1])
            self.findings.counts["voided"] += 1
        if (accepted := re.search(r"override (\w+) .*--within ([\d.]+)s --subject commit=(\w+)", line)) and self.lineages:
            expires = self.clock.now + 7 * DAY
            self.life.overrides.append(Override(accepted[3], self.lineages[accepted[1]], float(accepted[2]), expires))

    def live(self) -> None:
        changes = [self.change_code, self.bump_dependency, self.change_documentation, self.change_scenarios, self.switch]
        changes += [self.pull_request, self.pull_request, self.backport]
        for _ in range(3):
            for event in self.rng.choices(changes, k=self.rng.randint(0, 2)):
                event()
            self.test()
            if self.life.results and self.life.results[-1].took == SLOW and self.rng.random() < 0.6:
                self.rng.choice([self.change_code, self.bump_dependency])()
                self.test()
            afterwards = [*changes[2:], self.change_documentation, *[self.override, self.spoil] * 3]
            for event in self.rng.choices(afterwards, k=self.rng.randint(0, 2)):
                event()
            self.clock.offset += self.rng.choice([0, 0, 0, 1, 2, 8]) * DAY + 600
            self.release()


def check_seeds(seeds: Iterable[int], *, echo: bool = False, model: type[Repository] = Repository) -> Findings:
    """Run the model for each seed and return the findings."""
    findings = Findings()
    people = {f"GIT_{who}_{what}": "x@example" for who in ("AUTHOR", "COMMITTER") for what in ("NAME", "EMAIL")}
    for seed in seeds:
        with tempfile.TemporaryDirectory(dir="/dev/shm" if Path("/dev/shm").is_dir() else None) as folder:
            places = {"MESHKIT_CHAOS_HISTORY": f"{folder}/history", "MESHKIT_CHAOS_STATE": f"{folder}/state"}
            Path(folder, "alpha").mkdir()
            with pytest.MonkeyPatch.context() as patch:
                patch.chdir(Path(folder, "alpha"))
                patch.setattr(time, "time_ns", (clock := Clock()).time_ns)
                for name, value in {**people, **places, "GIT_CONFIG_GLOBAL": os.devnull, "CI": "", "BUILD_URL": ""}.items():
                    patch.setenv(name, value)
                repository = model(seed, findings, clock, echo=echo)
                try:
                    repository.live()
                except AssertionError as error:
                    repository.wrong(f"a command failed: {error}")
    return findings


def main(model: type[Repository]) -> None:
    seeds = parse_seeds()
    found = check_seeds(seeds, echo=len(seeds) == 1, model=model)
    sys.stdout.write("\n".join([*found.wrong, f"{dict(found.counts)}, wrong: {len(found.wrong)}\n"]))
    sys.exit(bool(found.wrong))


if __name__ == "__main__":
    main(Repository)
