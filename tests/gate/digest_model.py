"""The model of a repository's life for ``match: digest``, checked against ``digest_oracle``. Start it like ``life_model``.

Git, the runs and their records are real. The simulator has no binaries, so the model adds digests to the indexed results.
"""

from __future__ import annotations

import hashlib
import os
import re
import shlex
from dataclasses import dataclass, replace
from pathlib import Path

from digest_oracle import BinaryModel, Run
from life_model import FAST, MESH, SLOW, Repository, main, write_files
from life_oracle import Commit
from msgspec import structs

from meshkit_chaos.clock import SystemClock
from meshkit_chaos.gate.candidate_build_matching import Subject
from meshkit_chaos.gate.decision_data_model import Decision, Item
from meshkit_chaos.gate.policy_and_override_reading import read_policy
from meshkit_chaos.gate.release_check_workflow import Gate
from meshkit_chaos.history.data_model import PastScenario, ResultQuery
from meshkit_chaos.history.in_memory import MemoryHistory
from meshkit_chaos.history.project_store_opener import open_history

MAX_ADVICE_STEPS = 14
POLICY = 'version: 1\nmatch: digest\nrequirements: [{id: all, scenarios: ["*"], runs: %d}]\n'
HELPERS = {"store": "dependencies: [{name: store}]\n", "load": "clients: [{name: load, command: [load]}]\n"}
EXTRA_OBJECTIVE = "s}, {id: extra, always: one-leader}]"


def digest_of(name: str) -> str:
    return hashlib.sha256(name.encode()).hexdigest()


@dataclass(frozen=True)
class Build:
    """The binaries from one checkout. ``agent`` may be the same binary as ``server``."""

    commit: str
    server: str
    agent: str

    @property
    def binaries(self) -> frozenset[str]:
        return frozenset((self.server, self.agent))


class DigestRepository(Repository):
    """A repository in which only code changes and rebuilds make new binaries, and any run may be slow."""

    def start(self) -> None:
        self.truth = BinaryModel(self.life, self.rng.choice([1, 1, 1, 3]))
        self.has_agent = self.rng.random() < 0.5
        self.tested: list[Build] = []
        self.results: dict[tuple[str, str], PastScenario] = {}
        branches = 'branches: [main, "release/*"]\n' * self.life.listed
        Path("chaos-gate.yaml").write_text(POLICY % self.truth.runs_needed + branches)
        self.save(self.next_commit)

    def write(self, commit: Commit) -> None:
        write_files(commit)
        Path("mesh.yaml").write_text(MESH % FAST + HELPERS["store"] * commit.layout.store)

    def build(self, stamp: str = "") -> Build:
        server, agent = self.next_commit.sources
        digest = digest_of(f"server {server} {stamp}")
        return Build(self.tip, digest, digest_of(f"agent {agent}") if self.has_agent else digest)

    # Events

    def change_code(self) -> None:
        (server, agent), new = self.next_commit.sources, len(self.life.commits)
        self.save(replace(self.next_commit, sources=self.rng.choice([(new, agent), (new, agent), (server, new)])))

    def change_layout(self) -> None:
        """Add or remove a dependency."""
        layout = self.next_commit.layout
        self.save(replace(self.next_commit, layout=replace(layout, store=not layout.store)))

    def test(self) -> None:
        """Run some scenarios, perhaps on a rebuild, under load, with an extra objective or with a wrong branch label."""
        build = self.build(str(len(self.tested)) if self.rng.random() < 0.2 else "")
        if self.rng.random() < 0.25:
            Path("mesh.yaml").write_text(Path("mesh.yaml").read_text() + HELPERS["load"])
        if self.branch != "main" and self.rng.random() < 0.2:
            file = Path("chaos-scenarios.yaml")
            file.write_text(re.sub(r"(within: \d)s}]", rf"\1{EXTRA_OBJECTIVE}", file.read_text()))
        part = self.rng.choice([[], [], [self.rng.choice(self.next_commit.scenarios).id]])
        branch = self.branch if self.rng.random() < 0.7 else self.rng.choice(["", *self.life.branches])
        labels = ["--subject", f"commit={self.tip}", *(["--subject", f"branch={branch}"] if branch else [])]
        self.deploy(build, self.rng.choice([FAST, FAST, SLOW]), "run", *part, *labels)
        self.tested.append(build)
        self.check_out(self.branch)

    def release(self) -> None:
        """Check a build, and follow the advice with a healthy system until the gate opens."""
        build, home = self.rng.choice([self.build(), *self.tested[-3:]]), self.branch
        labels = {"commit": build.commit} if build not in self.tested or self.rng.random() < 0.5 else {}
        if self.rng.random() < 0.2:
            labels["branch"] = self.rng.choice(list(self.life.branches))
        subject = Subject(pairs=labels, digests=tuple(sorted(build.binaries)))
        if (decision := self.decide(build, subject)).open or self.rng.random() < 0.2:
            return
        self.findings.counts["followed"] += 1
        for _ in range(MAX_ADVICE_STEPS):
            item = next(one for one in decision.items if one.blocks)
            subject = self.take_advice(build, subject, item)
            if (decision := self.decide(build, subject)).open:
                break
        else:
            self.wrong(f"dead end: {item.sentence}; {item.remedy}")
        self.check_out(home)

    # Checks

    def deploy(self, build: Build, took: int, *words: str) -> None:
        """Run and import an invocation of a build, and record for the oracle what was really measured."""
        environment, out = Path("mesh.yaml").read_text(), f"chaos-results/{len(self.results)}"
        Path("mesh.yaml").write_text(re.sub(r"election: \d", f"election: {took}", environment))
        assert self.tool(*words, "--allow-commands", "--out", out)[0] < 2, "a simulated run far from its limit is decided"
        self.tool("history", "import", out)
        programs = {"node-1": build.server, "node-2": build.server, "node-3": build.agent}
        programs |= {name: digest_of(name) for name, text in HELPERS.items() if text in environment}
        self.log(f"    took {took} s with", *(f"{name}={digest[:6]}" for name, digest in programs.items()))
        with open_history(os.environ["MESHKIT_CHAOS_HISTORY"]) as history:
            new = [one for one in history.results(ResultQuery()) if (one.invocation, one.scenario) not in self.results]
        for result in new:
            runs = tuple(structs.replace(run, binaries=programs) for run in result.runs)
            self.results[result.invocation, result.scenario] = structs.replace(result, runs=runs)
            hold = int(re.search(rf"(?s)id: {result.scenario}\n.*?hold: (\d+)", Path("chaos-scenarios.yaml").read_text())[1])
            self.truth.runs += [Run(build.binaries, build.commit, self.lineages[result.scenario], took, hold)] * len(runs)

    def decide(self, build: Build, subject: Subject) -> Decision:
        gate = Gate(policy_ref="origin/main", overrides_ref="origin/main")
        policy = read_policy(Path("chaos-gate.yaml"), "origin/main")
        with open_history(os.environ["MESHKIT_CHAOS_HISTORY"]) as history:
            reader = MemoryHistory(history.invocations(), self.results.values())
            decision = gate.decide(history, reader, policy, subject, SystemClock().wall_ns(), gate.load_overrides_file())
        allowed = self.truth.may_release(build.binaries, subject.commit)
        self.log(f"gate check {subject.pairs}", *(digest[:6] for digest in subject.all_digests), *decision.notes)
        self.log(*(f"    {one.scenario} {one.code}: {one.sentence} | {one.remedy}\n" for one in decision.items))
        self.findings.counts.update(["open" if decision.open else "closed", *["forbidden"] * (not allowed)])
        if decision.open and not allowed:
            self.wrong(f"the gate opened for {build.server[:6]} of {build.commit}")
        return decision

    def take_advice(self, build: Build, subject: Subject, item: Item) -> Subject:
        """Do what a blocking check suggests, and return the options of the next check."""
        if item.remedy.startswith("release commit "):
            return structs.replace(subject, pairs=subject.pairs | {"commit": item.remedy.split()[2]})
        if programs := dict(re.findall(r"--digest ([\w-]+)=(\w{64})", item.remedy)):
            return structs.replace(subject, members=subject.members | programs)
        line = self.rng.choice(item.commands or [""])
        if " gate override " in line:
            self.merge_override(line)
            self.truth.accepted.add((build.binaries, self.lineages[line.split()[3]]))
        elif line:
            self.git("checkout", "-q", "-f", "--detach", next(iter(re.findall(r"commit=(\w+)", line)), build.commit))
            if re.search("copy only .*dependencies", item.remedy):
                Path("mesh.yaml").write_text(MESH % FAST + HELPERS["store"])
            for program, *words in map(shlex.split, line.split(" && ")):
                if program == "git":
                    self.git(*words)
                else:
                    self.deploy(build, FAST, *words)
        return subject

    def live(self) -> None:
        changes = [self.change_code, self.change_scenarios, self.switch] * 2 + [self.merge, self.change_layout]
        for _ in range(3):
            for _ in range(self.rng.randint(1, 2)):
                for event in self.rng.choices(changes, k=self.rng.randint(0, 3)):
                    event()
                self.test()
            for event in self.rng.choices(changes, k=self.rng.randint(0, 2)):
                event()
            self.release()


if __name__ == "__main__":
    main(DigestRepository)
