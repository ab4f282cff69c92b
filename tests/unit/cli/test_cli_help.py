"""Tests for the help of every command, and for the suggestions for misspelt commands."""

from collections.abc import Iterator

import click
import pytest

from meshkit_chaos.cli.app import cli
from tests.support.run.in_process_cli import command


def walk_commands(name: tuple[str, ...], group: click.Command) -> Iterator[tuple[tuple[str, ...], click.Command]]:
    """Yield a command and all its subcommands, with their paths."""
    yield name, group
    if isinstance(group, click.Group):
        context = click.Context(group)
        for below in group.list_commands(context):
            found = group.get_command(context, below)
            assert found is not None
            yield from walk_commands((*name, below), found)


COMMANDS = dict(walk_commands((), cli))
GROUPS = [name for name, one in COMMANDS.items() if isinstance(one, click.Group)]


@pytest.mark.parametrize("name", GROUPS, ids=" ".join)
def test_the_summary_of_a_command_is_not_cut(name: tuple[str, ...]) -> None:
    """A group's help lists each command with a summary that is not truncated."""
    _, _, listed = command(*name, "--help").out.partition("\nCommands:\n" if name else "\nGet started:\n")
    assert listed
    assert [line for line in listed.splitlines() if line.endswith("...")] == []


@pytest.mark.parametrize("name", [name for name in COMMANDS if name], ids=" ".join)
def test_every_help_ends_with_an_example(name: tuple[str, ...]) -> None:
    """Each command's help ends with an example that invokes that command."""
    _, found, example = command(*name, "--help").out.rpartition("\n\n  Example: ")
    assert found
    assert "".join(example.split()).startswith("meshkit-chaos" + "".join(name))


@pytest.mark.parametrize("name", [name for name in COMMANDS if name], ids=" ".join)
def test_no_usage_is_broken_inside_a_word(name: tuple[str, ...]) -> None:
    """The usage line fits the terminal or is wrapped between words."""
    usage = command(*name, "--help").out.partition("\n\n")[0]
    assert all(not line.strip()[0].islower() for line in usage.splitlines()[1:])


@pytest.mark.parametrize(
    ("typed", "meant"), [(("runn",), "run"), (("history", "pusch"), "push"), (("history", "lease", "tak"), "take")]
)
def test_misspelt_command_gets_a_suggestion(typed: tuple[str, ...], meant: str) -> None:
    """A misspelt command is a usage error that suggests the closest command."""
    ended = command(*typed)
    assert ended.code == 4
    assert f"No such command {typed[-1]!r}. Did you mean {meant!r}?" in ended.err


def test_an_unknown_command_is_not_guessed() -> None:
    """A word that resembles no command is rejected without a suggestion."""
    ended = command("xyzzy")
    assert ended.code == 4
    assert ended.err.rstrip().endswith("No such command 'xyzzy'.")
