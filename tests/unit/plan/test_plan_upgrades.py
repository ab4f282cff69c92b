"""The planning and linting of upgrades, and the choice of releases and images."""

import pytest

from meshkit_chaos.base.errors import CannotRun, EnvironmentProblem
from meshkit_chaos.environments.binaries.version_overrides import images_at_version
from meshkit_chaos.plan import capabilities_of, make_plan
from meshkit_chaos.plan.upgrades import require_upgrade_permission, upgrade_nodes
from meshkit_chaos.scenario.loading import load_environment, load_scenarios
from meshkit_chaos.scenario.project.release_tags import sort_releases

PROCESS = "kind: process, members: [a, b, c], vars: {program: new}, command: ['${var.program}']"
RUNNING = "kind: compose, members: [a, b, c], compose: {project: staging}"
PODS = "kind: kubernetes, members: {statefulset: a, count: 3}, deploy: {manifests: [k8s]}"
FROM = "upgrade: {from: {vars: {program: old}}}"
ONE, ALL = "{fault: upgrade, target: {count: 1}}", "{fault: upgrade, target: {share: 100%}}"
BACK = "{fault: upgrade, target: {share: 100%}, with: {to: old}}"


def load(*keys: str, path: str = "mesh.yaml"):
    return load_environment(f"{{version: 1, name: mesh, {', '.join(keys)}}}".encode(), path=path)


def plan_of(*steps: str, keys: tuple[str, ...] = (PROCESS, FROM), seed: int = 0):
    text = f"""
version: 1
indicators: {{up: {{probe: {{tcp: {{address: "${{member.host}}:80"}}}}}}}}
scenarios:
  - id: trial
    title: Trial
    blast_radius: {{members: 2}}
    steady_state: {{for: 2s, indicators: [up]}}
    steps: [{", ".join(steps)}]
    objectives: [{{recover: up, within: 5s}}]
"""
    loaded, environment = load_scenarios(text.encode(), path="scenarios.yaml"), load(*keys).value
    assert loaded.value, loaded.problems
    return make_plan(loaded.value.scenarios[0], environment, capabilities_of(environment), seed=seed)


@pytest.mark.parametrize("seed", range(6))
def test_each_step_chooses_among_the_members_of_the_other_version(seed):
    """A random choice leaves a member that a later step names."""
    plan = plan_of(ONE, BACK, ONE, "{fault: upgrade, target: {names: [a]}}", ALL, seed=seed)
    first, back, *rest = (node.step.target.names[0] for node in upgrade_nodes(plan.nodes))
    assert (back, rest[1], sorted(rest)) == (first, "a", ["a", "b", "c"])


@pytest.mark.parametrize(
    "steps",
    [
        (BACK,),
        (ALL, ONE),
        (ONE, ONE.replace("1", "3")),
        (f"{{repeat: 4, steps: [{ONE}]}}",),
        (f"{{parallel: [[{ONE}], [{ONE}]]}}",),
    ],
    ids=["rollback first", "nothing left", "too few left", "repeated", "parallel"],
)
def test_impossible_steps_are_rejected(steps, golden):
    """Otherwise a step would do nothing, or its targets would depend on timing."""
    with pytest.raises(CannotRun) as raised:
        plan_of(*steps)
    assert raised.value.message == golden


def test_an_environment_without_versions_is_rejected():
    """A restart of the same version must not pass as an upgrade."""
    with pytest.raises(CannotRun, match="no second version"):
        plan_of(ALL, keys=(PROCESS,))


def test_a_running_system_needs_permission_and_a_new_version():
    """`from` could only be reached by a downgrade that nobody requested."""
    plan = plan_of(ALL, keys=(RUNNING, "upgrade: {to: {image: new}}"))
    require_upgrade_permission([plan.scenario], plan.environment, allowed=True)
    with pytest.raises(CannotRun, match="did not deploy"):
        require_upgrade_permission([plan.scenario], plan.environment, allowed=False)
    with pytest.raises(CannotRun, match="must begin with"):
        require_upgrade_permission([plan.scenario], load(PROCESS, FROM).value, allowed=True)


MISTAKES = {
    "empty": (PROCESS, "{}"),
    "tag": (PROCESS, "{from: v1.2}"),
    "image of a process": (PROCESS, "{from: {image: old}}"),
    "unknown variable": (PROCESS, "{from: {vars: {progam: old}}}"),
    "unknown binary": (PROCESS, "{from: {binaries: {node: old}}}"),
    "new release": (PROCESS, "{to: {release: last}}"),
    "running": (RUNNING, "{from: {image: old}}"),
    "release of pods": (PODS, "{from: last-release}"),
    "no release": (PODS, "{from: {image: 'a:${release.tag}'}}"),
}


@pytest.mark.parametrize("name", MISTAKES)
def test_mistakes_in_the_versions_are_reported(name, golden):
    """Each is an error with a hint."""
    loaded = load(MISTAKES[name][0], f"upgrade: {MISTAKES[name][1]}")
    assert loaded.value is None
    assert [(one.message, one.hint) for one in loaded.problems] == golden


@pytest.mark.parametrize(
    ("pattern", "releases"),
    [("last", "v1.10.0 1.9.1 v1.9"), ("mesh-*", "mesh-v3.0"), ("v2.0.0-rc*", "v2.0.0-rc.1"), ("v1.9", "v1.9")],
)
def test_releases_are_ordered_by_version(pattern, releases):
    """Pre-releases, dates and other tags do not count unless the pattern names them."""
    tags = "v1.9 v1.10.0 1.9.1 v2.0.0-rc.1 20260101 nightly mesh-v3.0 mesh-v4.0b1"
    assert sort_releases(tags.split(), pattern) == releases.split()


def test_an_image_replaces_only_its_own_repository_in_a_mixed_system():
    """It is an error if that leaves nothing to replace."""
    environment = load(RUNNING, "upgrade: {to: {image: 'mirror:5000/team/db:2'}}").value
    assert images_at_version(environment, "new", {"a": "db@sha256:1", "b": "proxy:1"}) == {
        "a": "mirror:5000/team/db:2",
        "b": "proxy:1",
    }
    with pytest.raises(EnvironmentProblem, match="replaces none"):
        images_at_version(environment, "new", {"a": "cache:1", "b": "proxy:1"})
