"""The life model for a project with several environments or clusters, which are added, renamed, resized and removed.

``python tests/gate/environments_model.py 0 300`` checks a range of seeds.
"""

from __future__ import annotations

import json
import re
import shlex
import subprocess
from dataclasses import replace
from itertools import pairwise
from pathlib import Path

from life_model import FAST, MESH, SLOW, Repository, main, scenario_text
from life_oracle import Commit, Layout, Measurement, Site


def site_text(site: Site) -> str:
    text = (MESH % site.takes).replace("count: 3", f"count: {site.members}")
    return text.replace("name: sim", f"name: site{site.lineage}\nclass: {site.class_name}")


class EnvironmentsRepository(Repository):
    """The scenario file names either the first listed environment, or a development environment that always passes."""

    advice_steps = 30

    def first_commit(self) -> Commit:
        self.clustered, self.names_listed, by_class = (self.rng.random() < 0.5 for _ in range(3))
        self.site_count = 0
        with Path("chaos-gate.yaml").open("a") as policy:
            policy.write("environment_class: prod*\n" * by_class)
        sites = tuple(self.new_site() for _ in range(self.rng.choice([1, 2, 2])))
        return Commit((), (self.new_scenario(),), FAST, sites=sites)

    def new_site(self) -> Site:
        self.site_count += 1
        return Site(self.site_count, f"site-{self.site_count}.yaml", "prod", self.rng.choice([3, 5]), FAST)

    def write(self, commit: Commit) -> None:
        for old in (*Path().rglob("site-*.yaml"), Path("chaos-scenarios.yaml"), Path("chaos/all.yaml")):
            old.unlink(missing_ok=True)
        Path("chaos").mkdir(exist_ok=True)
        for site in commit.sites:
            Path(site.file).write_text(site_text(site))
        Path("mesh.yaml").write_text(site_text(Site(0, "", "dev", 3, FAST)))
        layout = replace(commit.layout, environment_file=commit.sites[0].file if self.names_listed else "mesh.yaml")
        Path(layout.scenario_file).write_text(scenario_text(replace(commit, layout=layout)))
        listed = [site for site in commit.sites if site.listed]
        clusters = [{"id": f"c{site.lineage}", "environment": site.file} for site in listed]
        places = {"clusters": clusters} if self.clustered else {"environments": [site.file for site in listed]}
        Path("chaos-project.yaml").write_text(json.dumps({"version": 1, "scenarios": [layout.scenario_file], **places}))

    def change_code(self) -> None:
        Path("code").write_text(str(len(self.life.commits)))
        sites = (replace(site, takes=self.rng.choice([FAST, FAST, SLOW])) for site in self.next_commit.sites)
        self.save(replace(self.next_commit, sites=tuple(sites)))

    def change_sites(self) -> None:
        commit, number = self.next_commit, len(self.life.commits)
        sites = self.rng.sample(commit.sites, len(commit.sites))
        for change in self.rng.sample(["add", "rename", "class", "members", "unlist", "delete", "move scenarios"], 2):
            others_listed = any(site.listed for site in sites[1:])
            match change:
                case "add" if len(sites) < 3:
                    sites.append(self.new_site())
                case "rename":
                    sites[0] = replace(sites[0], file=f"{self.rng.choice(['', 'chaos/'])}site-moved-{number}.yaml")
                case "class":
                    sites[0] = replace(sites[0], class_name=f"prod{number}")
                case "members":
                    sites[0] = replace(sites[0], members=8 - sites[0].members)
                case "unlist" if others_listed:
                    sites[0] = replace(sites[0], listed=not sites[0].listed)
                case "delete" if others_listed:
                    del sites[0]
                case "move scenarios":
                    commit = replace(commit, layout=Layout(scenario_file="chaos/all.yaml"))
        self.save(replace(commit, sites=tuple(sites)))

    def test(self) -> None:
        """Run a job for each listed environment. A job may be lost, or may forget its ``--env``."""
        for site in self.next_commit.sites:
            if site.listed and self.rng.random() < 0.85:
                environment = ["--env", site.file] if self.rng.random() < 0.85 else []
                labels = [f"commit={self.tip}", f"branch={self.branch}", *[f"cluster=c{site.lineage}"] * self.clustered]
                self.run(self.tip, "run", *self.file_option, *environment, *(f"--subject={label}" for label in labels))

    def run(self, commit: str, *words: str) -> tuple[int, str]:
        """Run and import an invocation. It tested the commit only if it deployed that commit's settings."""
        out = f"chaos-results/{len(list(Path('chaos-results').glob('*')))}"
        code, _ = self.tool(*words, "--out", out)
        self.tool("history", "import", out)
        options = dict(pairwise(words))
        file = Path(options.get("--file", "chaos-scenarios.yaml"))
        text = file.read_text()
        deployed = Path(options.get("--env") or file.parent / re.search(r"environment: (\S+)", text)[1]).read_text()
        site, members, took = (int(re.search(rf"{key}(\d+)", deployed)[1]) for key in ("name: site", "count: ", "election: "))
        if all(one.takes == took for one in self.life.commits[commit].sites if one.lineage == site):
            for folder in Path(out).glob("runs/*"):
                limit, hold = (
                    int(re.search(rf"(?s)id: {folder.name}\n.*?{key}: (\d+)", text)[1]) for key in ("within", "hold")
                )
                self.life.measured.append(Measurement(commit, self.lineages[folder.name], took, limit, hold, site, members))
        return code, out

    def follow(self, commit: str, decision: dict) -> None:
        """A build that deleted an environment without a review has to wait for its merge."""
        if commit in self.life.ancestors(self.life.branches["main"]) or "build removed" not in str(decision["items"]):
            super().follow(commit, decision)

    def carry_out(self, commit: str, line: str, remedy: str) -> None:
        if " gate override " in line:
            super().carry_out(commit, line, remedy)
            return
        self.git("checkout", "-q", "-f", "--detach", commit)
        self.git("clean", "-q", "-f", "-d")
        for source, target in re.findall(r"copy (\S+) to ([^\s,]+)", remedy):
            subprocess.run(["install", "-D", source, target], check=True)
        for keys, source, revision, target in re.findall(r"copy only (.+?) from (\S+) of commit (\w+) into ([^\s,]+)", remedy):
            for key in re.findall("members|class", keys):
                wanted = re.search(rf"{key}: .*", self.git("show", f"{revision}:{source}"))[0]
                Path(target).write_text(re.sub(rf"{key}: .*", wanted, Path(target).read_text()))
        for name in re.findall(r"check that it now has `(class: \w+)`", remedy):
            assert any(f"{name}\n" in file.read_text() for file in Path().rglob("site-*.yaml")), remedy
        for words in map(shlex.split, line.split(" && ")):
            if words[0] == "meshkit-chaos":
                self.run(commit, *words[1:])
            else:
                subprocess.run(words, check=True)

    def live(self) -> None:
        changes = [self.change_code, self.change_scenarios, self.switch, self.merge, self.change_sites, self.change_sites]
        for _ in range(3):
            for event in self.rng.choices(changes, k=self.rng.randint(1, 3)):
                event()
            self.test()
            for event in self.rng.choices(changes, k=self.rng.randint(0, 2)):
                event()
            self.release()


if __name__ == "__main__":
    main(EnvironmentsRepository)
