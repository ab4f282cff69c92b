"""Tests for ``extends``, ``remove`` and ``abstract`` in environment files."""

import hashlib

import pytest
import yaml
from jsonschema import Draft7Validator

from meshkit_chaos.scenario.json_schema import editor_schema
from meshkit_chaos.scenario.loading import lint_environment, load_environment
from meshkit_chaos.slo import TcpCheck

BASE = """version: 1
name: base
class: large
kind: process
members: {count: 3, name: "n-${index}"}
ports: [main]
command: [meshd, --fast]
vars: {a: "1", b: "2"}
files: {mesh.conf: text}
ready: {http: {url: "http://${member.host}:${member.port.main}/"}, within: 7s}
clients: [{name: load, command: [load]}, {name: seed, command: [seed]}]
"""
HEAD = "version: 1\nname: own\nextends: ../base.yaml\n"
SECRET = 'secrets: {S: {env: S}}\nvars: {a: "AUTH ${secret.S}"}\n'


def load(own: str = "", base: str = BASE, head: str = HEAD):
    return load_environment((head + own).encode(), path="lab/own.yaml", read_base={"base.yaml": base.encode()}.get)


def test_mappings_and_named_lists_are_merged_and_the_rest_is_replaced() -> None:
    """The class is not inherited, and a check of another type replaces the inherited check."""
    own = 'vars: {b: "3"}\ncommand: [other]\nready: {tcp: {address: "h:1"}}\nclients: [{name: load, command: [more]}]\n'
    merged = load(own).value
    assert (merged.path, merged.class_name, merged.vars) == ("lab/own.yaml", "own", {"a": "1", "b": "3"})
    assert [member.command for member in merged.members] == [("other",)] * 3
    assert (type(merged.ready.check), str(merged.ready.within)) == (TcpCheck, "7s")
    assert [client.command for client in merged.clients] == [("seed",), ("more",)]


def test_inherited_keys_and_entries_can_be_removed() -> None:
    """A removed key can be set again, which replaces it whole."""
    merged = load("remove: [ready, vars, vars.a, files.mesh.conf, clients.load]\nvars: {c: x}\n").value
    assert (merged.ready, merged.vars, merged.members[0].files) == (None, {"c": "x"}, {})
    assert [client.name for client in merged.clients] == ["seed"]


def test_digest_covers_the_base_file() -> None:
    """A file without a base keeps the digest that stored records have."""
    assert load().value.digest != load(base=BASE.replace("--fast", "--slow")).value.digest
    assert load(head=BASE).value.digest == hashlib.sha256(BASE.encode()).hexdigest()


@pytest.mark.parametrize(
    ("own", "base", "expected"),
    [
        ("", BASE + "colour: red\n", ("base.yaml", 12, "MC011")),
        ("", BASE + "ports: [main]\n", ("base.yaml", 12, "MC002")),
        ("vars: {c: x}\n", BASE.replace('"2"', "[]"), ("base.yaml", 8, "MC013")),
        ("vars: {c: []}\n", BASE, ("lab/own.yaml", 4, "MC013")),
        ("ports: [other]\n", BASE, ("base.yaml", 10, "MC116")),
        ("", "", ("base.yaml", 1, "MC001")),
        ("", "[a]", ("lab/own.yaml", 3, "MC145")),
        ("", "services: {}", ("lab/own.yaml", 3, "MC145")),
        ("", BASE + "extends: lab/own.yaml\n", ("base.yaml", 12, "MC145")),
        ("", BASE + "extends: ./base.yaml\n", ("base.yaml", 12, "MC145")),
        ("", BASE + "extends: gone.yaml\n", ("base.yaml", 12, "MC145")),
        ("", BASE + "extends: [a, b]\n", ("base.yaml", 12, "MC145")),
        ("", BASE + "remove: [vars]\n", ("base.yaml", 12, "MC145")),
        ("remove: [vars.z]\n", BASE, ("lab/own.yaml", 4, "MC145")),
        ("remove: vars\n", BASE, ("lab/own.yaml", 4, "MC145")),
        ("abstract: true\n", BASE, ("lab/own.yaml", 4, "MC145")),
        (SECRET + 'metrics: {url: "http://h/${var.a}"}\n', BASE, ("lab/own.yaml", 6, "MC116")),
        (SECRET + 'joined: {all: {item: "${var.a}"}}\n', BASE, ("lab/own.yaml", 6, "MC116")),
        (SECRET + 'binaries: {b: {path: "${var.a}"}}\n', BASE.replace("meshd", '"${binary.b}"'), ("lab/own.yaml", 6, "MC116")),
    ],
    ids=lambda value: value[-20:] if isinstance(value, str) else None,
)
def test_problems_point_at_their_own_file(own: str, base: str, expected: tuple[str, int, str]) -> None:
    """Each mistake is reported once, at its line in the file that has it."""
    assert [(one.path, one.line, one.rule) for one in load(own, base).errors] == [expected]


def test_an_endless_chain_is_rejected() -> None:
    """A symbolic link to a directory can make every path in a cycle differ."""
    data = b"version: 1\nextends: link/a.yaml\n"
    assert [one.rule for one in load_environment(data, path="a.yaml", read_base=lambda _: data).errors] == ["MC145"]


@pytest.mark.parametrize(
    ("text", "is_valid"),
    [
        (HEAD + "ready: {within: 1s}", True),
        ("version: 1\nabstract: true\nready: {within: 1s}", True),
        ("version: 1\nabstract: true\nroles: {leader: {http: {}}}", False),
        ("version: 1\nabstract: true\nrolls: {}", False),
        ("version: 1\nroles: {}", False),
        (BASE.partition("ready")[0] + "ready: {within: 1s}", False),
    ],
)
def test_lint_and_schema_agree_on_partial_files(text: str, is_valid: bool) -> None:
    """Only an abstract or extending file may lack keys."""
    assert (not lint_environment(text.encode(), path="a.yaml", read_base=lambda _: BASE.encode())) == is_valid
    assert Draft7Validator(editor_schema("environment")).is_valid(yaml.safe_load(text)) == is_valid
