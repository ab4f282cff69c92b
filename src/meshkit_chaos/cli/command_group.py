"""A click group that shows complete summaries in its help and suggests corrections for misspelt commands."""

from __future__ import annotations

from typing import Final

import click

from meshkit_chaos.cli.verbosity import add_verbosity_options

_SUMMARY_LIMIT: Final = 1000  # characters; click's default is 45


class CommandGroup(click.Group):
    """A command group that lists untruncated summaries, and suggests the closest name for an unknown command."""

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the help's list of commands, without truncating their summaries."""
        commands = ((name, self.get_command(ctx, name)) for name in self.list_commands(ctx))
        with formatter.section("Commands"):
            formatter.write_dl([(name, one.get_short_help_str(_SUMMARY_LIMIT)) for name, one in commands if one is not None])

    def resolve_command(self, ctx: click.Context, args: list[str]) -> tuple[str | None, click.Command | None, list[str]]:
        """Resolve a subcommand and add the verbosity options to it. For an unknown name, fail with a suggestion."""
        if args and not ctx.resilient_parsing and not args[0].startswith("-") and self.get_command(ctx, args[0]) is None:
            from difflib import get_close_matches  # noqa: PLC0415  # start-up time

            close_matches = get_close_matches(args[0], self.list_commands(ctx), n=1)
            ctx.fail(f"No such command {args[0]!r}." + (f" Did you mean {close_matches[0]!r}?" if close_matches else ""))
        name, command, rest = super().resolve_command(ctx, args)
        if command is not None:
            add_verbosity_options(command, hidden=True)
        return name, command, rest
