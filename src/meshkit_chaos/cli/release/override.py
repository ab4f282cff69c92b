"""The ``gate override`` and ``gate revoke`` commands, which append entries to the overrides file."""

from pathlib import Path

import click

from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.base.logs import logger
from meshkit_chaos.cli.escaping import print_unescaped
from meshkit_chaos.cli.options import from_project, parse_duration_option
from meshkit_chaos.cli.release.gate_options import LOG, parse_pinned_subject
from meshkit_chaos.gate.overrides.draft import AcceptedResult, OverrideDraft, add_override, split_objectives
from meshkit_chaos.gate.overrides.writer import (
    append_entries,
)
from meshkit_chaos.gate.reading import read_overrides_at
from meshkit_chaos.scenario.input_files import OVERRIDES


@click.command(
    "override",
    epilog="Example: meshkit-chaos gate override leader-killed converge-one-leader --within 9s --subject commit=9fceb02d "
    "--reason 'slower lease, fixed in 1.4.3' --ticket MESH-123 --author ann --approver bo --expires-in 7d",
)
@click.argument("scenario")
@click.argument("objectives", metavar="OBJECTIVE...", nargs=-1, required=True)
@click.option("--within", metavar="DURATION", help="Accept a recovery time of up to DURATION for the objective.")
@click.option("--failing-runs", type=click.IntRange(1, 1000), help="Accept up to this many runs in which the objective failed.")
@click.option(
    "--failing-nights",
    type=click.IntRange(1, 1000),
    help="Accept up to this many recent nights with a failure. The build's own failures need another override.",
)
@click.option(
    "--subject",
    "stated",
    metavar="KEY=VALUE",
    multiple=True,
    help="The build that the override applies to, as commit=… or digest=…. Can be repeated.",
)
@click.option("--reason", help="Why the build may be released despite the failure.")
@click.option("--ticket", help="The ticket that tracks the fix.")
@click.option("--author", help="The person who requests the override.")
@click.option("--approver", help="The person who approves the override. This must not be the author.")
@click.option(
    "--second-approver", help="A further approver. Required when the same failure is overridden for the third time on a branch."
)
@click.option(
    "--expires-in",
    metavar="DURATION",
    default="7d",
    show_default=True,
    help="How long the override is valid, counted from now.",
)
@click.option("--review", help="The merged pull request that records the approval.")
@click.option(
    "--approval-record",
    "environment",
    help="A reference to the CI deployment approval that authorised the override, such as 'production, run 4711'.",
)
@click.option("--id", "name", help="The id of the override.  [default: generated from the scenario and the time]")
@click.option(
    "--overrides",
    type=click.Path(path_type=Path),
    default=Path(OVERRIDES),
    callback=from_project(lambda project: project.overrides_file),
    show_default=True,
    help="The overrides file to append to.",
)
@click.option(
    "--statement",
    is_flag=True,
    help="Print the text that an approver must sign to approve the existing override given by --id. No file is changed.",
)
@LOG
def override_command(
    scenario: str,
    objectives: tuple[str, ...],
    within: str | None,
    failing_runs: int | None,
    failing_nights: int | None,
    stated: tuple[str, ...],
    reason: str | None,
    ticket: str | None,
    author: str | None,
    approver: str | None,
    second_approver: str | None,
    expires_in: str,
    review: str | None,
    environment: str | None,
    name: str | None,
    overrides: Path,
    statement: bool,
    log: Path | None,
) -> int:
    """Allow one build to be released although it missed the given objectives of SCENARIO.

    The override states the worst result that it accepts, and it expires.

    The command appends one entry per objective to the overrides file. An entry takes effect after it is reviewed and merged
    into the protected branch. If you give the commit as a git ref, its hash is stored.
    """
    objectives = split_objectives(objectives)
    if statement:
        return _print_statement(overrides, name, scenario, objectives[0])
    draft = OverrideDraft(
        id=name,
        subject=parse_pinned_subject(stated),
        scenario=scenario,
        objectives=objectives,
        accept=AcceptedResult(within=within, failing_runs=failing_runs, failing_nights=failing_nights),
        reason=reason,
        ticket=ticket,
        author=author,
        approver=approver,
        second_approver=second_approver,
        expires_in=parse_duration_option(expires_in, option="--expires-in"),
        review=review,
        approval_record=environment,
    )
    for added in add_override(overrides, draft, log):
        logger.info(
            f"{overrides}: added {added.id}; it takes effect on the protected branch, so commit it and have it reviewed and "
            "merged"
        )
    return 0


@click.command("revoke", epilog="Example: meshkit-chaos gate revoke slow-leader --reason 'it loses writes' --by bo")
@click.argument("name", metavar="ID")
@click.option("--reason", required=True, help="Why the override must no longer be used.")
@click.option("--by", required=True, help="The person who revokes the override. No approver is needed.")
@click.option(
    "--overrides",
    type=click.Path(path_type=Path),
    default=Path(OVERRIDES),
    callback=from_project(lambda project: project.overrides_file),
    show_default=True,
    help="The overrides file to append to.",
)
def revoke_command(name: str, reason: str, by: str, overrides: Path) -> int:
    """Revoke the override ID before it expires.

    The command appends an entry to the overrides file, and removes nothing. The revocation takes effect after it is merged into
    the protected branch.
    """
    if name not in {override.id for override in read_overrides_at(overrides, None).entries}:
        known = ", ".join(override.id for override in read_overrides_at(overrides, None).entries) or "none"
        raise UsageError(
            f"{overrides} contains no override {name!r}",
            hint=f"available: {known}; to revoke an override of another branch, check out that branch first",
        )
    append_entries(overrides, "revoked", {"id": name, "by": by, "reason": reason})
    logger.info(
        f"{overrides}: revoked {name}; the revocation takes effect on the protected branch, so commit it and have it merged"
    )
    return 0


def _print_statement(file: Path, override_id: str | None, scenario: str, objective: str) -> int:
    """Print the text that an approver must sign to approve a release gate override, and return 0.

    Raises UsageError if ``file`` does not contain the override.
    """
    found = next(
        (
            override
            for override in read_overrides_at(file, None).entries
            if override.id == override_id and (override.scenario, override.objective) == (scenario, objective)
        ),
        None,
    )
    if found is None:
        raise UsageError(
            f"{file} contains no override {override_id!r} for scenario {scenario} and objective {objective}",
            hint="pass the id of the override with --id",
        )
    print_unescaped(found.statement())
    return 0
