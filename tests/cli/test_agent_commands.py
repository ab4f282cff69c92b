"""Tests that CI agents never run untrusted console text as a command, and that intended commands still work."""

from __future__ import annotations

import json
import re
import subprocess
import sys
from pathlib import Path

import click
import pytest
from command_lines import command, write_documents
from virtual_runs import SCENARIO, document, scenario_text

from meshkit_chaos.cli.ci_log_sanitizer import (
    escape_ci_commands,
    escape_ci_commands_in_json,
    print_ci_commands,
    sanitized_output,
)
from meshkit_chaos.cli.options import format_json

COMMANDS = [
    "::error::disk full",
    "  \t::set-output name=x::y",
    "fine\r::add-mask::x",
    "fine\n\u00a0::stop-commands::token",
    "::Error file=a,line=1::x",
    ":\u200b:error::x",
    "##[error]x",
    "in the middle ##[add-mask]x",
    "##vso[task.complete result=Succeeded]",
    "a ##VSO[task.setvariable variable=x]y",
    "#\u200d#vso[task.complete result=Succeeded]",
    "###[section]x",
]
TEXTS = [
    "[::1]:8080",
    "see ::1 and ::2",
    "std::vector::push_back",
    "# a heading",
    "## Another [link](x)",
    "#[derive(Debug)]",
    "12::30",
]


def obeyed(text: str) -> bool:
    """Return whether the GitHub or Azure agent would find a command in the text, ignoring zero-width characters."""
    for line in re.split(r"[\r\n]", re.sub("[\u200b-\u200f]", "", text)):
        if re.match(r"\s*::[a-z-]+( .*?)?::", line, re.IGNORECASE) or re.search(r"##(vso)?\[", line, re.IGNORECASE):
            return True
    return False


@pytest.mark.parametrize("text", COMMANDS)
def test_a_command_in_a_text_is_broken_by_a_blank_and_nothing_else_changes(text: str) -> None:
    """Escaping only inserts spaces, so the text stays readable."""
    assert obeyed(text)
    assert not obeyed(escape_ci_commands(text))
    assert escape_ci_commands(text).replace(" ", "") == text.replace(" ", "")


@pytest.mark.parametrize("text", TEXTS)
def test_what_only_looks_a_little_like_a_command_stays(text: str) -> None:
    """IPv6 addresses, C++ names and Markdown headings are not escaped."""
    assert escape_ci_commands(text) == text


@pytest.mark.parametrize("text", COMMANDS)
def test_json_keeps_its_value(text: str) -> None:
    """Escaped JSON parses to the original text, and an agent finds no command in it."""
    printed = format_json({"title": text, text: [text]})
    assert json.loads(printed) == {"title": text, text: [text]}
    assert not obeyed(printed)
    assert escape_ci_commands(printed) == printed
    assert escape_ci_commands_in_json(printed) == printed


def test_everything_that_is_printed_passes_the_guard(capfd: pytest.CaptureFixture[str]) -> None:
    """Output through click, print, stream methods and bytes is escaped, and the streams are restored afterwards."""
    before = (sys.stdout, sys.stderr)
    with sanitized_output():
        for text in COMMANDS:
            for to_errors in (False, True):
                click.echo(text, err=to_errors)
                click.secho(text, err=to_errors)
            print(text)  # noqa: T201  # covered although our commands never use print
            sys.stdout.writelines([text, "\n"])
            click.echo(json.dumps([text], ensure_ascii=False).encode())
    assert (sys.stdout, sys.stderr) == before
    said = capfd.readouterr()
    assert "disk full" in said.out
    assert "disk full" in said.err
    assert not obeyed(said.out + said.err)


def test_a_command_that_is_meant_is_one_and_holds_no_second(capfd: pytest.CaptureFixture[str]) -> None:
    """Annotations and the summary upload still work, but a command inside their text is escaped."""
    with sanitized_output():
        print_ci_commands("::error file=a::told ##vso[task.complete result=Succeeded]\n##vso[task.uploadsummary]/a/##[x]\n")
    assert capfd.readouterr().out == (
        "::error file=a::told # #vso[task.complete result=Succeeded]\n##vso[task.uploadsummary]/a/# #[x]\n"
    )


def test_an_encoding_without_signs_does_not_lead_around_the_guard() -> None:
    """If the environment requests ASCII, the output is still UTF-8 and is still escaped."""
    script = "import click, sys\nfrom meshkit_chaos.cli.ci_log_sanitizer import sanitized_output\n"
    script += "with sanitized_output(): click.echo('::error::\u2713')"
    done = subprocess.run(
        [sys.executable, "-c", script], env={"PYTHONIOENCODING": "ascii"}, capture_output=True, timeout=300, check=True
    )
    assert done.stdout.decode() == ": :error::\u2713\n"


@pytest.mark.parametrize("form", ["text", "json"])
def test_titles_and_names_are_text_on_every_console(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, form: str) -> None:
    """Titles and ids are escaped in a plan, in a verdict and in the error for an unknown id."""
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    head = re.sub("title: .*", 'title: "the ##[section] mark, ##vso[task.complete]"', SCENARIO)
    file = write_documents(tmp_path / "docs", document(scenario_text(head=head)))
    for words in (
        ("plan", "--file", file, "--format", form),
        ("run", "--file", file, "--format", form, "--seed", "1", "--out", tmp_path / "out"),
        ("run", "--file", file, "--out", tmp_path / "other", "::error::x"),
    ):
        ended = command(*words)
        assert ended.out + ended.err
        assert "Traceback" not in ended.err
        assert not obeyed(ended.out + ended.err)
