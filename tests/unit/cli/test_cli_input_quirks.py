"""Tests for files as people save, paste and type them: they work, or the error names the real cause and a working fix."""

import re
from pathlib import Path

import pytest

from meshkit_chaos.base.encodings import single_value
from meshkit_chaos.environments.commands.tools import output_tail
from meshkit_chaos.environments.templates import render
from tests.support.cli.saved_encodings import ENCODINGS, NEW_COMMAND, project
from tests.support.run.in_process_cli import command

__all__ = ["project"]  # fixtures


SCENARIOS = Path("chaos-scenarios.yaml")


def lint_errors(text, name="other.yaml"):
    """Write a file, lint it and return its errors."""
    Path(name).write_text(text, encoding="utf-8")
    return [one for one in command("lint", name, "--format", "json").data if one["severity"] == "error"]


@pytest.mark.parametrize("encoding", ENCODINGS)
def test_metrics_pages_and_secrets_are_read_in_every_encoding(encoding):
    """A page without its final newline is complete, and a token has neither a byte order mark nor a line ending."""
    page = "etcd_server_is_leader 1\r\netcd_server_has_leader 1"
    Path("plain.txt").write_text(page.replace("\r", "") + "\n")
    Path("saved.txt").write_bytes(page.encode(encoding))
    plain, saved = (command("lint", "--exposition", name, "--format", "json") for name in ("plain.txt", "saved.txt"))
    assert (saved.code, len(saved.data)) == (plain.code, len(plain.data))
    assert single_value("s3cret\r\n".encode(encoding)) == "s3cret"


@pytest.mark.parametrize(
    ("text", "place", "named"),
    [
        ("version: 1\nname:\u00a0mesh\nkind: process\n", (2, 6), "U+00A0"),
        ("name:\u00a0mesh\nkind: process\n", (1, 6), "U+00A0"),
        ("# кириллица\r\nversion: 1\r\nname:\u202fmesh\r\nkind: process\r\n", (3, 6), "U+202F"),
        ("scenarios:\n\u00a0\u00a0- id: a\n", (2, 1), "U+00A0"),
        ("scenarios:\n  -\u3000id: a\n", (2, 3), "U+3000"),
        ("a: {b:\u00a01}\n", (1, 5), "U+00A0"),
        ("scenarios:\n  -\tid: a\n", (2, 4), "tab"),
        ("scenarios:\n\t- id: a\n", (2, 1), "tab"),
        ("```yaml\nversion: 1\n```\n", (1, 1), "fence"),
        ("version: 1\n```\n", (2, 1), "fence"),
        ("a: [*]\n", (1, 5), 'quote it: "*"'),
        ("a: *.yaml\n", (1, 4), 'quote it: "*.yaml"'),
        ("a: [*-killed]\n", (1, 5), 'quote it: "*-killed"'),
        ("owner: @team # on call\n", (1, 8), 'quote it: "@team"'),
        ("title: Bonjour:\u00a0salut\nb: [1\n", (3, 1), "[ ]"),
    ],
)
def test_syntax_error_points_to_the_real_mistake(text, place, named):
    """The position is that of the mistake, not of the later line at which the parser stopped."""
    first = next(one for one in lint_errors(text) if one["rule"] < "MC010")
    assert (first["line"], first["column"]) == place
    assert named in first["message"] + first["hint"]


@pytest.mark.parametrize("written", ["1.10", "0123456", "12e4567", "0x1F", "1e3", "+7", "True", "9" * 30])
@pytest.mark.parametrize("line", ["command: [sleep, {}]", "command: [sleep, '1']\nenv: {{A: {}}}"])
def test_a_hint_repeats_the_value_as_written_and_fixes_the_file(written, line):
    """The hint quotes the value exactly as written, because 1.10 and 1.1 are different versions."""
    text = "version: 1\nname: m\nkind: process\nmembers: [a]\n" + line + "\n"
    [problem] = lint_errors(text.format(written))
    suggested = re.search(r'quote it: (".*")', problem["hint"])[1]
    assert suggested == f'"{written}"'
    assert lint_errors(text.format(suggested)) == []


@pytest.mark.parametrize(
    ("template", "rendered"),
    [
        ("http://${h}:${p}/metrics", "http://[::1]:80/metrics"),
        ("https://${h}/", "https://[::1]/"),
        ("--endpoint=${h}:2379", "--endpoint=[::1]:2379"),
        ("http://[${h}]:${p}", "http://[::1]:80"),
        ("ping ${h}", "ping ::1"),
    ],
)
def test_an_ipv6_host_gets_brackets_where_an_address_needs_them(template, rendered):
    """A host that stands alone, or is in brackets already, stays as it is."""
    assert render(template, {"h": "::1", "p": "80"}) == rendered


def test_the_cause_before_a_usage_text_is_quoted(golden):
    """The output tail keeps an error that precedes a usage line, and long output is cut from the start."""
    tail = output_tail(b"noise\n" * 500 + b"permission denied\n\nusage: x [-h]\n")
    assert tail == golden
    assert tail.count("noise") == 8
    assert output_tail(b"x" * 5000).endswith("x…")
    traceback = b'Traceback (most recent call last):\n  File "a.py", line 1\n    ^^^^\njson.JSONDecodeError: no value\n'
    assert output_tail(traceback).endswith("output: json.JSONDecodeError: no value")


@pytest.mark.parametrize("start", [None, "", "version: 1\n", "version: 1\nscenarios: []\n", "version: 1\nscenarios: # none\n"])
def test_new_writes_the_first_scenario(start):
    """The file is missing, empty or without scenarios. The result passes lint and its own tests."""
    for file in Path().glob("chaos-scenarios*"):
        file.unlink()
    if start is not None:
        SCENARIOS.write_text(start and start + "environment: simulated-mesh.yaml\n")
    assert command(*NEW_COMMAND, *(() if start else ("--env", "simulated-mesh.yaml"))).code == 0
    assert (command("lint").code, command("test").code) == (0, 0)


def test_new_writes_nothing_that_the_environment_cannot_run():
    """`new` rejects a partition in an environment without an isolated network, and writes no file."""
    Path("own.yaml").write_text("version: 1\nname: m\nkind: process\nmembers: [a, b, c]\ncommand: [sleep, '9']\nports: [p]\n"
                                "metrics: {url: 'http://${member.host}:${member.port.p}/'}\n")  # fmt: skip
    words = ("--fault", "partition", "--target", "count=1", "--slo", "min(up) == 1 within 5s of the revert")
    ended = command("new", "cut", *words, "--env", "own.yaml", "--file", "own-scenarios.yaml")
    assert (ended.code, "[MC134]" in ended.err, Path("own-scenarios.yaml").exists()) == (4, True, False)
