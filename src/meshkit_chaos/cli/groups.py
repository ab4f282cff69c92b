"""A group of commands as a newcomer reads it: whole summaries in its help, and the nearest name for a misspelt one.

Takes the commands that a group lists; gives their first sentences uncut, where click would cut them to a line. Refuses an
unknown command as click does, with the name that was probably meant.
"""

from __future__ import annotations

from typing import Final

import click

from meshkit_chaos.cli.verbosity import add_verbosity_options

_WHOLE: Final = 1000  # letters; click cuts a summary at 45 unless told otherwise


class CommandGroup(click.Group):
    """Lists its commands with whole summaries, and knows what was meant."""

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        commands = ((name, self.get_command(ctx, name)) for name in self.list_commands(ctx))
        with formatter.section("Commands"):
            formatter.write_dl([(name, one.get_short_help_str(_WHOLE)) for name, one in commands if one is not None])

    def resolve_command(self, ctx: click.Context, args: list[str]) -> tuple[str | None, click.Command | None, list[str]]:
        if args and not ctx.resilient_parsing and not args[0].startswith("-") and self.get_command(ctx, args[0]) is None:
            from difflib import get_close_matches  # noqa: PLC0415  # start-up time

            near = get_close_matches(args[0], self.list_commands(ctx), n=1)
            ctx.fail(f"No such command {args[0]!r}." + (f" Did you mean {near[0]!r}?" if near else ""))
        name, command, rest = super().resolve_command(ctx, args)
        if command is not None:
            add_verbosity_options(command, hidden=True)
        return name, command, rest
