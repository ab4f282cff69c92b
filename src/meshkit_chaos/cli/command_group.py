"""A click group that shows complete summaries in its help, and gives every command the verbosity options."""

from __future__ import annotations

from typing import Final

import click

from meshkit_chaos.cli.verbosity import add_verbosity_options

_SUMMARY_LIMIT: Final = 1000  # characters; click's default is 45


class CommandGroup(click.Group):
    """A command group that lists untruncated summaries."""

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        del ctx
        with formatter.section("Commands"):
            formatter.write_dl(
                [(name, self.commands[name].get_short_help_str(_SUMMARY_LIMIT)) for name in sorted(self.commands)]
            )

    def resolve_command(self, ctx: click.Context, args: list[str]) -> tuple[str | None, click.Command | None, list[str]]:
        name, command, rest = super().resolve_command(ctx, args)
        if command is not None:
            add_verbosity_options(command, hidden=True)
        return name, command, rest
