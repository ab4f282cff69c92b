"""The life model for combinations of policy options, with builds that are slow, flaky or broken.

Every build must become releasable by following the gate's advice, which includes overrides.
``python tests/support/gate/policy_model.py 0 200`` checks a range of seeds.
"""

import json
import re
import shlex
from itertools import pairwise
from pathlib import Path

from tests.support.gate.life_model import Repository, main
from tests.support.gate.life_oracle import Commit
from tests.support.gate.sample_project import FAST, MESH

BEHAVIOURS = {
    "healthy": "election: 700ms",
    "slower": "election: 2s",
    "borderline": "election: 2900ms",
    "flaky": "lease: {for: 4s, renewed: 3s}",
    "late": "election: 4s",
    "never": "election: 13s",
}
OBJECTIVES = [
    {"id": "quick", "converge": "one-leader", "within": "3s"},
    {"id": "slow", "converge": "one-leader", "within": "5s"},
]
BASELINE_RUNS = 8


class PolicyRepository(Repository):
    """One scenario on one branch. The oracle is ``reasons_to_block``."""

    advice_steps = 30

    def first_commit(self) -> Commit:
        pick = self.rng.choice
        self.layout = pick(["single", "single", "environments", "clusters"])
        self.behaviours = dict.fromkeys(["a.yaml"] if self.layout == "single" else ["a.yaml", "b.yaml"], "healthy")
        self.runs: list[tuple[str, str]] = []
        self.failed: set[tuple[str, str]] = set()
        self.overridden: set[tuple[str, str]] = set()
        objectives = OBJECTIVES[: pick([1, 2, 2])]
        self.requirement = {"id": "all", "scenarios": ["*"], "runs": pick([1, 3, 5, 5])}
        self.requirement["regression"] = pick(["on", "off"]) if self.requirement["runs"] > 1 else "off"
        self.requirement |= pick([{}, {}, {"objectives": [pick(objectives)["id"]]}])
        self.requirement |= pick([{}, {}, {"failures": {"at_most": pick([0, 1]), "nights": 10}}])
        policy = {"version": 1, "match": "commit", "simulated": "accepted", "requirements": [self.requirement]}
        policy["requirements"] += pick([[], [], [{"id": "named", "scenarios": ["s"], "runs": 2, "objectives": ["quick"]}]])
        policy["regression"] = {"baseline": {"subject": {"version": "1"}, "lag": "0s"}}
        step = {"fault": "kill", "target": {"role": "leader"}, "hold": "6s"}
        scenario = {
            "id": "s",
            "title": "s",
            "steady_state": {"for": "2s", "within": "20s", "indicators": ["one-leader"]},
            "steps": [step],
        }
        scenario |= {"objectives": objectives, "rollback": {"within": "5s"}} | pick([{}, {"spread": "3s"}])
        scenario |= pick([{}, {}, {"repeats": {"up_to": 3, "fail_at": 2}}, {"repeats": {"up_to": 2, "fail_at": 1}}])
        indicators = {"one-leader": {"promql": "sum(etcd_server_is_leader)", "good": "== 1"}}
        scenarios = {"version": 1, "environment": "a.yaml", "indicators": indicators, "scenarios": [scenario]}
        places = [{"id": name[0], "environment": name} if self.layout == "clusters" else name for name in self.behaviours]
        project = {"version": 1, "stamps": list(self.behaviours)} | ({} if self.layout == "single" else {self.layout: places})
        for name, document in (("gate", policy), ("scenarios", scenarios), ("project", project)):
            self.log(json.dumps(document))
            Path(f"chaos-{name}.yaml").write_text(json.dumps(document))
        return Commit()

    def write(self, _: Commit) -> None:
        for name, behaviour in self.behaviours.items():
            Path(name).write_text((MESH % FAST).replace("election: 1s", BEHAVIOURS[behaviour]))

    def start(self) -> None:
        runs = BASELINE_RUNS if self.requirement["regression"] == "on" else 2
        for name in self.behaviours:
            self.night(name, f"--repeat={runs}", "--subject=version=1")

    def night(self, environment: str, *options: str) -> None:
        labels = [f"commit={self.tip}", "branch=main", "trigger=nightly"]
        labels += [f"cluster={environment[0]}"] * (self.layout == "clusters")
        self.run(self.tip, "run", "--env", environment, *options, *(f"--subject={label}" for label in labels))

    def undecided_night(self, environment: str) -> None:
        """Record a run in which no scrape saw the fault, or which never reached its steady state."""
        Path(environment).write_text((MESH % FAST).replace("election: 1s", f"election: {self.rng.choice(['1ms', '70s'])}"))
        self.night(environment)
        self.write(self.next_commit)

    def run(self, commit: str, *words: str) -> tuple[int, str]:
        out = f"chaos-results/{len(self.runs)}"
        code, text = self.tool(*words, "--out", out, f"--seed={self.seed * 1000 + len(self.runs)}", "--format=json")
        self.tool("history", "import", out)
        (result,) = json.loads(text)["scenarios"]
        environment = dict(pairwise(words)).get("--env", "a.yaml")
        is_measured = BEHAVIOURS[self.behaviours[environment]] in Path(environment).read_text()
        self.runs += [(commit, environment if is_measured else "")] * len(result["runs"])
        self.failed |= {(commit, name) for name, verdict in result["objectives"].items() if verdict == "fail"}
        return code, out

    def reasons_to_block(self, commit: str) -> list[str]:
        reasons = [
            f"too few runs in {one}" for one in self.behaviours if self.runs.count((commit, one)) < self.requirement["runs"]
        ]
        counted = self.requirement.get("objectives", ["quick", "slow"])
        reasons += [f"{name} failed" for name in counted if (commit, name) in self.failed - self.overridden]
        # The fastest runs of a flaky build overlap with the baseline.
        is_slower = {"healthy", "flaky"}.isdisjoint(self.behaviours.values()) and self.requirement["regression"] == "on"
        return reasons + ["it is slower"] * (is_slower and (commit, counted[0]) not in self.overridden)

    def ask(self, commit: str) -> dict:
        refs = ("--policy-ref=origin/main", "--overrides-ref=origin/main")
        decision = json.loads(self.tool("gate", "check", *refs, f"--subject=commit={commit}", "--format=json")[1])
        self.log(*(f"  {one['code']}: {one['sentence']} | {one['remedy']}" for one in decision["items"]))
        self.log(*(f"  {one['objective']} {one['refusal']}: {one['sentence']}" for one in decision["overrides"][-2:]))
        reasons = self.reasons_to_block(commit)
        self.findings.counts.update(["open" if decision["open"] else "closed", *["forbidden"] * bool(reasons)])
        if decision["open"] and reasons:
            self.wrong(f"the gate opened, but {', and '.join(reasons)}")
        return decision

    def choose_commands(self, commands: list[str]) -> list[str]:
        return self.rng.sample(commands, min(1, len(commands)))

    def carry_out(self, commit: str, line: str) -> None:
        if override := re.search(r" gate override s (.+?) --", line):
            self.merge_entry(line)
            self.overridden |= {(commit, name) for name in override[1].split() if "--failing-nights" not in line}
        elif " history invalidate " in line:
            self.merge_entry(line)
        else:
            self.run(commit, *shlex.split(line.rpartition("meshkit-chaos ")[2]))

    def live(self) -> None:
        self.start()
        for _ in range(2):
            self.behaviours = {name: self.rng.choice(list(BEHAVIOURS)) for name in self.behaviours}
            self.log(str(self.behaviours))
            Path("code").write_text(self.tip)
            self.save(self.next_commit)
            for name in self.behaviours:
                if self.rng.random() < 0.85:
                    self.night(name, *self.rng.choice([[], ["--repeat=3"]]))
                if self.rng.random() < 0.25:
                    self.undecided_night(name)
            if not (decision := self.ask(self.tip))["open"]:
                self.follow(self.tip, decision)


if __name__ == "__main__":
    main(PolicyRepository)
