"""Tests that CI agents never run untrusted console text as a command, and that intended commands still work."""

import json
import re
import sys

import click
import pytest

from meshkit_chaos.cli.escaping import (
    escape_ci_commands,
    escape_ci_commands_in_json,
    print_ci_commands,
    sanitized_output,
)
from meshkit_chaos.cli.options import format_json

CI_COMMANDS = [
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
HARMLESS_TEXTS = [
    "[::1]:8080",
    "see ::1 and ::2",
    "std::vector::push_back",
    "# a heading",
    "## Another [link](x)",
    "#[derive(Debug)]",
    "12::30",
]


def contains_ci_command(text: str) -> bool:
    """Return whether the GitHub or Azure agent would find a command in the text, ignoring zero-width characters."""
    for line in re.split(r"[\r\n]", re.sub("[\u200b-\u200f]", "", text)):
        if re.match(r"\s*::[a-z-]+( .*?)?::", line, re.IGNORECASE) or re.search(r"##(vso)?\[", line, re.IGNORECASE):
            return True
    return False


@pytest.mark.parametrize("text", CI_COMMANDS)
def test_ci_command_is_escaped_with_a_space(text: str) -> None:
    """Escaping only inserts spaces, so the text stays readable."""
    assert contains_ci_command(text)
    assert not contains_ci_command(escape_ci_commands(text))
    assert escape_ci_commands(text).replace(" ", "") == text.replace(" ", "")


@pytest.mark.parametrize("text", HARMLESS_TEXTS)
def test_harmless_text_is_unchanged(text: str) -> None:
    """IPv6 addresses, C++ names and Markdown headings are not escaped."""
    assert escape_ci_commands(text) == text


@pytest.mark.parametrize("text", CI_COMMANDS)
def test_json_keeps_its_value(text: str) -> None:
    """Escaped JSON parses to the original text, and an agent finds no command in it."""
    printed = format_json({"title": text, text: [text]})
    assert json.loads(printed) == {"title": text, text: [text]}
    assert not contains_ci_command(printed)
    assert escape_ci_commands(printed) == printed
    assert escape_ci_commands_in_json(printed) == printed


def test_all_output_is_sanitized(capfd: pytest.CaptureFixture[str]) -> None:
    """Output through click, print, stream methods and bytes is escaped, and the streams are restored afterwards."""
    before = (sys.stdout, sys.stderr)
    with sanitized_output():
        for text in CI_COMMANDS:
            for to_errors in (False, True):
                click.echo(text, err=to_errors)
                click.secho(text, err=to_errors)
            print(text)  # noqa: T201  # covered although our commands never use print
            sys.stdout.writelines([text, "\n"])
            click.echo(json.dumps([text], ensure_ascii=False).encode())
    assert (sys.stdout, sys.stderr) == before
    captured = capfd.readouterr()
    assert "disk full" in captured.out
    assert "disk full" in captured.err
    assert not contains_ci_command(captured.out + captured.err)


def test_intended_command_is_kept_but_nested_one_is_escaped(capfd: pytest.CaptureFixture[str]) -> None:
    """Annotations and the summary upload still work, but a command inside their text is escaped."""
    with sanitized_output():
        print_ci_commands("::error file=a::told ##vso[task.complete result=Succeeded]\n##vso[task.uploadsummary]/a/##[x]\n")
    assert capfd.readouterr().out == (
        "::error file=a::told # #vso[task.complete result=Succeeded]\n##vso[task.uploadsummary]/a/# #[x]\n"
    )
