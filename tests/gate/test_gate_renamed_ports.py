"""Tests that an older build can follow the advice after main has renamed a port, or added a name that a scenario uses."""

from __future__ import annotations

from pathlib import Path

import pytest
from gate_repository import git
from life_model import FAST, MESH, SLOW
from real_repository import (
    REFS,
    blocking_codes,
    commit_and_push,
    gate_decision,
    imported_run,
    start_repository,
    write_scenarios,
)
from test_gate_run_settings import follow_advice, replace_in_file

from meshkit_chaos.gate.environment_file_diff import changed_settings, describe_missing_tooling
from meshkit_chaos.scenario.yaml_file_loaders import load_environment

JOINED = 'joined: {peers: {item: "${member.host}:${member.port.client}"}}\n'
PROCESS = """version: 1
name: mesh
kind: process
members: {count: 3, name: "node-${index}"}
ports: [http, peer]
command: [mesh, "${member.port.http}", "--peer=${member.port.peer}", "${dependency.store.port.http}", --fast]
files: {mesh.conf: "listen ${member.port.http}"}
ready: {tcp: {address: "${member.host}:${member.port.http}"}}
dependencies:
  - {name: store, command: [store, "--port=${member.port.http}"], ports: [http], ready: {command: ["true"]}}
"""
MEMBER_PORT = PROCESS.replace("[http, peer]", "[api, peer]").replace(
    'member.port.http}", "--peer', 'member.port.api}", "--peer'
)
MEMBER_PORT = MEMBER_PORT.replace("listen ${member.port.http", "listen ${member.port.api").replace(
    ":${member.port.http", ":${member.port.api"
)
STORE_PORT = PROCESS.replace("store.port.http", "store.port.api").replace(
    '=${member.port.http}"], ports: [http]', '=${member.port.api}"], ports: [api]'
)
BOTH_PORTS = PROCESS.replace("port.http", "port.api").replace("[http", "[api")


def load(text):
    loaded = load_environment(text.encode(), path="mesh.yaml")
    assert loaded.value is not None, loaded
    return loaded.value


@pytest.mark.parametrize("renamed", [MEMBER_PORT, STORE_PORT, BOTH_PORTS])
def test_the_name_of_a_port_is_no_setting(renamed):
    """A changed argument beside the renamed port still counts, and the advice names both ports."""
    own = load(PROCESS)
    assert changed_settings(own, load(renamed)) == ()
    assert changed_settings(own, load(renamed.replace("--fast", "--slow"))) == ("command",)
    missing = describe_missing_tooling(load(renamed), own, "port.api")
    assert missing
    assert all("api instead of http" in key for key in missing)


def test_swapping_two_ports_changes_the_settings():
    """Both names exist in both files."""
    swapped = PROCESS.replace('port.http}", "--peer=${member.port.peer', 'port.peer}", "--peer=${member.port.http')
    assert changed_settings(load(PROCESS), load(swapped)) == ("command",)


@pytest.mark.parametrize(("own", "later"), [(FAST, FAST), (FAST, SLOW), (SLOW, FAST), (SLOW, SLOW)])
def test_the_advice_after_a_port_rename_tests_the_builds_settings(tmp_path, monkeypatch, own, later):
    """Only the role and the metrics use the port. The command restores main's file only if nothing else differs."""
    start_repository(tmp_path, monkeypatch)
    imported_run()
    Path("mesh.yaml").write_text(MESH % own + JOINED)
    build = commit_and_push()
    Path("mesh.yaml").write_text((MESH % later + JOINED).replace("client", "api"))
    commit_and_push()
    (item,) = gate_decision(build)["items"]
    assert ("api instead of client" in item["remedy"], "mesh.yaml" in item["commands"][0]) == (own != later, own == later)
    git("checkout", "-q", build)
    if own != later:
        replace_in_file("mesh.yaml", "client", "api")
    follow_advice(build, checkout=None)
    assert blocking_codes(build) == ({} if own == FAST else {"a": "failed"})


@pytest.mark.parametrize(
    ("key", "template"),
    [("vars: {path: health}\n", "var.path"), ('joined: {all: {item: "${member.name}"}}\n', "joined.all")],
)
def test_the_advice_covers_a_new_name_that_only_a_scenario_uses(tmp_path, monkeypatch, key, template):
    """The build's environment file is as strict as main's, but the new scenario does not load with it."""
    build = start_repository(tmp_path, monkeypatch)
    imported_run()
    Path("mesh.yaml").write_text(MESH % FAST + key)
    url = f"http://${{member.host}}:${{member.port.client}}/metrics?${{{template}}}"
    write_scenarios("a", "new")
    replace_in_file("chaos-scenarios.yaml", "scenarios:", f'  up: {{probe: {{http: {{url: "{url}"}}}}}}\nscenarios:')
    commit_and_push()
    follow_advice(build)
    assert blocking_codes(build) == {}


def test_a_rerun_that_does_not_count_is_mentioned(tmp_path, monkeypatch):
    """The decision is about the build's earlier pass, so without a note the rerun would seem to be lost."""
    build = start_repository(tmp_path, monkeypatch)
    imported_run()
    Path("mesh.yaml").write_text((MESH % FAST).replace("rejoin: 200ms", "rejoin: 100ms"))
    replace_in_file("chaos-scenarios.yaml", "for: 2s", "for: 3s")
    commit_and_push()
    imported_run(commit=build)
    (item,) = gate_decision(build)["items"]
    assert (item["code"], any("simulated" in note for note in item["notes"])) == ("no-objective", True)


def test_a_build_that_cannot_run_a_later_scenario_is_released_from_a_release_branch(tmp_path, monkeypatch):
    """The manual describes this way out."""
    build = start_repository(tmp_path, monkeypatch)
    imported_run()
    write_scenarios("a", "new-feature")
    commit_and_push()
    assert blocking_codes(build) == {"new-feature": "missing"}
    git("update-ref", "refs/remotes/origin/release/1.4", build)
    assert gate_decision(build, refs=(*REFS, "--subject", "branch=release/1.4"))["open"]
