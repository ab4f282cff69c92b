"""A project whose commits and results are values in memory, for tests of the gate's rules that start no process.

The working tree is the working directory. Time advances by a second with each commit and run.
"""

import argparse
import contextlib
import json
import os
import shlex
import tempfile
from dataclasses import replace
from importlib.resources import files
from pathlib import Path
from random import Random
from types import SimpleNamespace

import pytest
from msgspec import structs

from meshkit_chaos.base.ci_run_url import ci_attempt
from meshkit_chaos.base.clock import format_iso
from meshkit_chaos.environments.tested_files.checkout import Checkout
from meshkit_chaos.environments.tested_files.declarations import read_project
from meshkit_chaos.environments.tested_files.recording import FilesOfCommit
from meshkit_chaos.gate import retest
from meshkit_chaos.gate.evaluation import evaluate_gate
from meshkit_chaos.gate.evidence import baseline, earlier_builds, sources
from meshkit_chaos.gate.evidence.records import Records
from meshkit_chaos.gate.output.data import decision_json
from meshkit_chaos.gate.overrides.model import Overrides
from meshkit_chaos.gate.policy.loader import load_policy
from meshkit_chaos.gate.subject import Subject
from meshkit_chaos.history.importing.values import summarise_system
from meshkit_chaos.history.in_memory import MemoryHistory
from meshkit_chaos.history.model import RecordedScenarios, ResultQuery, RunContext
from meshkit_chaos.run.execute import with_default_spread, with_repeats
from meshkit_chaos.run.targets.tested_commit import identify_tested_files
from meshkit_chaos.scenario.input_files import load_environment_file
from meshkit_chaos.scenario.loading import load_scenarios
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.evaluation import judge
from tests.support.gate.gate_builders import HOUR, NOW, SECOND, make_invocation, make_overrides
from tests.support.gate.memory_git import Commit, Graph, MemoryBranches, MemoryCheckout, MemoryScenarios, hash_of, read_tree
from tests.support.gate.result_values import SIMULATED_ID, repeat_run, simulate
from tests.support.gate.sample_project import edit_file, write_sample_project

_RUN = argparse.ArgumentParser(exit_on_error=False)
"""The options of ``run`` that these tests and the gate's advice use."""
_RUN.add_argument("ids", nargs="*")
_RUN.add_argument("--file", default="chaos-scenarios.yaml")
_RUN.add_argument("--subject", action="append", default=[])
_RUN.add_argument("--var", action="append", default=[])
_RUN.add_argument("--allow-commands", action="store_true")
_RUN.add_argument("--spread", type=Duration.parse, default=Duration(0))
_RUN.add_argument("--offset", type=Duration.parse)
_RUN.add_argument("--repeat", type=int)
for _option in ("--env", "--seed", "--shard", "--build", "--policy-ref"):
    _RUN.add_argument(_option)


class MemoryRepository:
    """The counterpart of ``git_repository`` and ``gate_commands``, with the same words for runs and decisions."""

    def __init__(self, monkeypatch):
        self.graph, self.history, self.now, self.branch = Graph(), MemoryHistory(), NOW - HOUR, "main"
        self.voided = set()
        """The ids that approved entries void."""
        self.prebuilt = ()
        """The images and paths of unknown origin that the next runs record."""
        self._recorded, self._samples, self._overrides = {}, {}, []
        self._checkout, self.store = MemoryCheckout(Path.cwd(), self.graph), None
        monkeypatch.setattr(Checkout, "containing", lambda path: self._checkout)
        monkeypatch.setattr(retest, "open_required_tests", self._open_required_tests)
        monkeypatch.setattr(baseline, "_read_commits", lambda root, _: ([], {}))
        monkeypatch.setattr(earlier_builds, "read_change", self.graph.read_change)
        monkeypatch.setattr(earlier_builds, "read_commit_diffs", self.graph.read_commit_diffs)
        monkeypatch.setattr(sources, "directory_in_repository", lambda folder: ".")
        monkeypatch.setattr(sources, "build_ancestry_check", lambda root: self.graph.is_ancestor)
        monkeypatch.setattr(sources, "with_git_details", lambda subject, root: self.graph.describe(subject))
        monkeypatch.setattr(sources, "Branches", lambda policy, ref, root: MemoryBranches(self.graph, policy))
        monkeypatch.setattr(sources, "GitScenarios", MemoryScenarios)

    def start(self, policy=""):
        """Commit the sample project, and return the commit. ``policy`` is appended to its policy."""
        write_sample_project(policy)
        return self.commit()

    def start_from_starter(self):
        """Commit the files of ``init --simulated``, and add a second environment, big.yaml."""
        for name in ("chaos-gate.yaml", "chaos-scenarios.yaml", "simulated-mesh.yaml"):
            text = (files("meshkit_chaos") / "starter" / name).read_text().replace("ENVIRONMENT", "simulated-mesh.yaml")
            Path(name).write_text(text.replace("every: 100ms", "every: 400ms").replace("every: 200ms", "every: 400ms"))
        edit_file("chaos-gate.yaml", "\nmatch:", "\nsimulated: accepted\nmatch:")
        Path("chaos-project.yaml").write_text("version: 1\nscenarios: [chaos-scenarios.yaml]\n")
        self.commit()
        Path("big.yaml").write_text(Path("simulated-mesh.yaml").read_text().replace("name: simulated-mesh", "name: big"))

    def commit(self, branch=None):
        """Commit all changes to a branch, by default the current one, and return the commit."""
        self.branch, self.now, graph = branch or self.branch, self.now + SECOND, self.graph
        graph.commits[name := hash_of(self.now)] = Commit(graph.head, read_tree(self._checkout.root), self.now)
        graph.head = graph.branches[self.branch] = name
        return name

    def commit_change(self, branch=None):
        """Commit a change to the system, which makes a new build."""
        Path("code").write_text(str(self.now))
        return self.commit(branch)

    def create_branch(self, name):
        self.graph.branches[name] = self.graph.head

    def branch_off(self, name):
        """Continue on a new branch."""
        self.create_branch(name)
        self.branch = name

    def check_out(self, name):
        """Switch to a branch or a commit, and discard the changes to tracked files."""
        for path in self.graph.files("HEAD"):
            Path(path).unlink(missing_ok=True)
        _write_files(self.graph.files(name))
        self.branch, self.graph.head = name if name in self.graph.branches else "detached", self.graph.resolve(name)

    def run(self, *words, commit="HEAD", branch="main"):
        """Store the results of a ``run`` command for a commit, and return its exit code."""
        return self.record(shlex.join(("run", *words, f"--subject=commit={commit}", f"--subject=branch={branch}")))

    def run_in_ci(self, *words, **labels):
        """Run as a CI job whose edits of the environment file stand for a slower or luckier run, as under ``stamps``."""
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(FilesOfCommit, "read_settings", lambda files: files.committed_settings)
            patch.setenv("CI", "true")
            return self.run(*words, **labels)

    def record(self, line):
        """Store the results of a ``run`` command line, and return its exit code."""
        options = _RUN.parse_intermixed_args(shlex.split(line.removeprefix("meshkit-chaos "))[1:])
        labels = dict(pair.split("=") for pair in options.subject)
        if not options.build:
            return self._store(options, labels | {"commit": self.graph.resolve(labels["commit"]) or labels["commit"]}, None)
        given = {"branch": labels.get("branch", ""), "file": Path(options.file), "environment": options.env}
        plan, _ = retest.prepare_run(options.build, policy_ref="origin/main", patterns=options.ids, tags=(), **given)
        options.file, options.ids, options.env = plan.file, plan.scenarios, plan.environment or options.env
        with self._in_worktree(plan.commit, plan.files):
            return self._store(options, {"commit": plan.commit, "branch": plan.branch} | labels, plan)

    def invalidate_newest(self):
        """Mark the runs of the newest result as invalid."""
        (result, *_) = self.history.results(ResultQuery())
        result = structs.replace(result, runs=tuple(structs.replace(run, invalidated="noisy") for run in result.runs))
        self.history.add(make_invocation([result]), [result])

    def sources(self, commit="HEAD", *, trusted=True):
        """Return the gate's view of a commit. Without ``trusted``, that is as without ``--policy-ref``."""
        subject, records = Subject(pairs={"commit": commit}), Records(self._recorded.get, self._judge)
        ref, policy = "origin/main" if trusted else None, self._read_policy("main" if trusted else "HEAD")
        return sources.Sources(
            self.history,
            policy,
            subject,
            now=self.now + SECOND // 2,
            records=records,
            checkout=self._checkout,
            policy_ref=ref,
            store=self.store,
            voided=self.voided,
        )

    def decide(self, commit="HEAD", *, trusted=True):
        """Return the JSON output of ``gate check`` for a commit."""
        text = json.dumps({"version": 1, "overrides": self._overrides})
        overrides = make_overrides(text, commit=self.graph.resolve("main")) if self._overrides else Overrides()
        decision = evaluate_gate(self.sources(commit, trusted=trusted), structs.replace(overrides, branch="main"))
        return json.loads(decision_json(decision))

    def blocking_codes(self, commit="HEAD"):
        """Return the code of each scenario that blocks the gate, by scenario id."""
        items = self.decide(commit)["items"]
        return {item["scenario"]: item["code"] for item in items if item["code"] not in {"passed", "waived"}}

    def suggested_commands(self, build="HEAD"):
        return [line for item in self.decide(build)["items"] for line in item["commands"]]

    def follow_advice(self, build="HEAD"):
        """Make the runs that the gate suggests, and return the commands."""
        lines = [line for line in self.suggested_commands(build) if line.startswith("meshkit-chaos run ")]
        for line in lines:
            self.record(line)
        return lines

    def follow(self, decision):
        """Make the suggested runs for a closed gate's first scenario, and return the worst exit code."""
        assert not decision["open"]
        return max(self.record(line) for line in decision["items"][0]["commands"] if " gate override " not in line)

    def merge_suggested_override(self, build):
        """Merge the override that the gate suggests, and return whether it needed a second approver."""
        return self.merge_override(next(line for line in self.suggested_commands(build) if " gate override " in line))

    def merge_override(self, line):
        """Merge the override of a ``gate override`` command line, and return whether it has a second approver."""
        names, accept, *options = line.partition(" gate override ")[2].split(" --")
        (scenario, *objectives), (key, value) = names.split(), accept.split()
        entry = {
            "subject": dict(option.split()[1].split("=") for option in options if option.startswith("subject ")),
            "accept": {key.replace("-", "_"): value if key == "within" else int(value)},
            "created": format_iso(self.now),
            "expires": format_iso(self.now + 7 * 24 * HOUR),
        }
        entry |= {"scenario": scenario, "reason": "r", "ticket": "t", "author": "ann", "approver": "bo"}
        entry |= {"second_approver": "cy"} if "--second-approver" in line else {}
        for objective in objectives:
            self._overrides.append(entry | {"id": f"o{len(self._overrides)}", "objective": objective})
        self.commit()
        return "second_approver" in entry

    def _read_policy(self, commit):
        project = read_project(self._checkout, commit, "." if self._checkout.read(commit, "chaos-project.yaml") else None)
        loaded = load_policy(self._checkout.read(commit, "chaos-gate.yaml"), path="chaos-gate.yaml", project=project)
        assert loaded.value is not None, loaded.problems
        return loaded.value.with_location(folder=".", own_branch="main")

    def _open_required_tests(self, build, *, policy_ref, branch):
        policy, commit = self._read_policy(policy_ref), self.graph.resolve(build)
        source = MemoryBranches(self.graph, policy).find_limit_source(commit, [branch] if branch else [])
        return MemoryScenarios(self._checkout, policy, source, commit), policy

    @contextlib.contextmanager
    def _in_worktree(self, commit, supplied):
        with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder), pytest.MonkeyPatch.context() as patch:
            _write_files(self.graph.files(commit) | supplied)
            patch.setattr(self, "_checkout", MemoryCheckout(Path.cwd(), replace(self.graph, head=commit)))
            yield

    def _store(self, options, labels, plan):
        self.now += SECOND
        name, file = f"I{self.now}", load_scenarios(Path(options.file).read_bytes(), path=options.file).value
        path = options.env or self._checkout.name_of(Path(options.file).parent / file.environment)
        environment, random = load_environment_file(Path(path)), Random(options.seed or self.now)
        chosen = [scenario for scenario in file.scenarios if scenario.id in (options.ids or [scenario.id])]
        shard, shards = map(int, (options.shard or "1/1").split("/"))
        chosen = chosen[shard - 1 :: shards]
        chosen = [with_default_spread(with_repeats(scenario, options.repeat), options.spread) for scenario in chosen]
        origin = {"commit": labels["commit"], "built": None, "deployed": None, "retest": plan}
        tested, _ = identify_tested_files(SimpleNamespace(description=environment), file.scenarios, options.file, **origin)
        context = RunContext(
            options=(*["--env", options.env] * bool(options.env), *(word for pair in options.var for word in ("--var", pair))),
            shard=options.shard or "",
            ci_run=os.environ.get("BUILD_URL", ""),
            ci_attempt=ci_attempt(os.environ),
            directory=".",
            default_environment="" if options.env else path,
            system=summarise_system(tested.system, None),
            **{key: getattr(tested, key) for key in ("tree", "content", "checkout", "edited", "edited_tests")},
        ).with_file(options.file)
        results = []
        for scenario in chosen:
            result, samples = simulate(scenario, environment)
            result = repeat_run(result, scenario, name=name, offset=options.offset, random=random)
            was = file.was.get(scenario.id, "")
            own = structs.replace(context, prebuilt=self.prebuilt)
            results.append(structs.replace(result, invocation=name, at=self.now, subject=labels, context=own, was=was))
            self._samples[name, scenario.id] = samples, [run.run for run in result.runs]
        self.history.add(make_invocation(results), results)
        self._recorded[name] = RecordedScenarios(
            file=options.file,
            scenarios={scenario.id: scenario for scenario in chosen},
            environments={scenario.id: environment for scenario in chosen},
            whole=not (options.ids or options.shard),
            default_environment=not options.env,
            test=tested.test,
            repeat=options.repeat or 0,
            spread=options.spread.ns,
        )
        verdicts = {result.verdict for result in results}
        return 1 if "fail" in verdicts else 0 if verdicts == {"pass"} else 2

    def _judge(self, invocation, scenario):
        samples, runs = self._samples[invocation, scenario.id]
        return dict.fromkeys(runs, judge(samples, scenario=structs.replace(scenario, id=SIMULATED_ID)))


def _write_files(contents):
    for name, data in contents.items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_bytes(data)
