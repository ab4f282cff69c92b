"""The ``gate`` command group, with ``check``, ``backtest``, ``self-test`` and ``log``, which decides on releases."""

from pathlib import Path

import click

from meshkit_chaos.base.clock import SystemClock, format_iso
from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.base.escaping import one_line
from meshkit_chaos.base.git import update_tracking_refs
from meshkit_chaos.base.logs import logger
from meshkit_chaos.cli.group import CommandGroup
from meshkit_chaos.cli.history.options import HISTORY, add_history_options
from meshkit_chaos.cli.options import (
    FORMAT,
    POLICY_FILE,
    format_json,
    from_project,
    is_given,
    parse_duration_option,
    should_use_colour,
)
from meshkit_chaos.cli.release.gate_options import LOG, POLICY_REF, SIGNERS, parse_subject
from meshkit_chaos.cli.release.override import override_command, revoke_command
from meshkit_chaos.gate.backtest import run_backtest
from meshkit_chaos.gate.check import TESTED, Gate, check_release, find_shared_history
from meshkit_chaos.gate.log.audit import GateLog, verify_log
from meshkit_chaos.gate.model import Decision
from meshkit_chaos.gate.output.data import decision_json, decision_junit
from meshkit_chaos.gate.output.markdown import decision_markdown
from meshkit_chaos.gate.output.text import decision_text
from meshkit_chaos.gate.output.wording import format_headline, format_log_entry
from meshkit_chaos.gate.reading import read_policy
from meshkit_chaos.gate.selftest.checks import run_self_test
from meshkit_chaos.history.opening import open_history
from meshkit_chaos.scenario.input_files import POLICY
from meshkit_chaos.scenario.project.lookup import current_project, existing_overrides
from meshkit_chaos.slo.json_codec import to_plain_data

EXIT_UNDECIDED = 2
POLICY_OPTION = click.option(
    "--policy",
    "policy",
    type=click.Path(path_type=Path),
    default=Path(POLICY),
    callback=POLICY_FILE,
    show_default=True,
    help="The gate policy file.",
)


@click.group("gate", cls=CommandGroup, epilog="Example: meshkit-chaos gate check --subject commit=9fceb02d --digest ./meshd")
def gate_command() -> None:
    """Decide whether a build may be released, based on a policy and the build's results in the history. The gate opens only if
    the required scenarios have passed.
    """


gate_command.add_command(override_command)
gate_command.add_command(revoke_command)


@gate_command.command(
    "check",
    epilog="Example: meshkit-chaos gate check --subject version=1.4.2 --subject commit=9fceb02d --digest ./meshd "
    "--log chaos-gate.log.jsonl",
)
@POLICY_OPTION
@POLICY_REF
@click.option(
    "--overrides",
    type=click.Path(path_type=Path),
    callback=from_project(existing_overrides),
    help="The overrides file.  [default: chaos-overrides.yaml, if it exists]",
)
@click.option(
    "--overrides-ref",
    metavar="REF",
    help="Read the overrides from this git ref, normally the protected branch. Overrides from the working tree are rejected.  "
    "[default: without --policy-ref, the default branch of origin]",
)
@SIGNERS
@add_history_options
@click.option(
    "--subject",
    "stated",
    metavar="KEY=VALUE",
    multiple=True,
    help="The build to be released, such as commit=9fceb02d. Can be repeated.",
)
@click.option(
    "--digest",
    "digests",
    metavar="FILE|MEMBER=SHA256",
    multiple=True,
    help="The path or SHA-256 of a binary to be released, or MEMBER=SHA256 for the binary of one member. Can be "
    f"repeated. With `{TESTED}`, both the commit and its last tested binaries must pass.",
)
@LOG
@click.option(
    "--format", "form", type=click.Choice(["text", "json", "markdown", "junit"]), default="text", show_default=True,
    help="The output format.",
)  # fmt: skip
def check_command(
    policy: Path,
    policy_ref: str | None,
    overrides: Path | None,
    overrides_ref: str | None,
    allowed_signers: Path | None,
    history: str,
    artifacts: str | None,
    stated: tuple[str, ...],
    digests: tuple[str, ...],
    log: Path | None,
    form: str,
) -> int:
    """Check whether a build may be released. If the gate is closed, show why, since when, and how to open it.
    Without --history, the project's shared history is pulled first, and the policy's branch is fetched.

    Exits with code 0 if the gate is open, and 1 if a failure blocks the build. Exits with code 2 if a required result is
    missing, too old or for another build, or if the policy requires nothing. Exits with code 4 if the policy is missing or
    invalid.
    """
    gate = Gate(policy_ref=policy_ref, overrides=overrides, overrides_ref=overrides_ref, signers=allowed_signers, log=log)
    remote = "" if is_given(click.get_current_context(), "history") else find_shared_history(current_project())
    unfetched = update_tracking_refs(policy.parent, (policy_ref, overrides_ref or policy_ref)) if remote else ""
    gate = gate.with_default_refs(policy)
    rules = read_policy(policy, gate.policy_ref)
    tested = TESTED in digests and not Path(TESTED).is_file()
    subject = parse_subject(stated, tuple(digest for digest in digests if not tested or digest != TESTED))
    decision = check_release(
        gate, rules, subject, history=history, artifacts=artifacts, remote=remote, tested=tested, unfetched=unfetched
    )
    _print_decision(decision, form)
    if form != "text":
        logger.info(format_headline(decision))
    return decision.exit_code


def _print_decision(decision: Decision, output_format: str) -> None:
    """Print a gate decision as JSON, Markdown, JUnit XML or text."""
    match output_format:
        case "json":
            click.echo(decision_json(decision), nl=False)
        case "markdown":
            click.echo(decision_markdown(decision), nl=False)
        case "junit":
            click.echo(decision_junit(decision), nl=False)
        case _:
            click.echo(decision_text(decision, colour=should_use_colour()), nl=False)


@gate_command.command("backtest", epilog="Example: meshkit-chaos gate backtest --history chaos-history --since 90d")
@POLICY_OPTION
@HISTORY
@click.option(
    "--since",
    "last",
    metavar="DURATION",
    help="Use only the results from the last DURATION, such as 30d.  [default: all]",
)
@FORMAT
def backtest_command(policy: Path, history: str, last: str | None, form: str) -> int:
    """Apply the gate policy to past results, ignoring overrides, to show which builds the policy would have blocked and why.

    Exits with code 0, or with code 2 if the history has nothing to replay.
    """
    rules = read_policy(policy, None)
    since = SystemClock().wall_ns() - parse_duration_option(last, option="--since").ns if last else None
    with open_history(history) as reader:
        found = run_backtest(reader, rules, since=since, history=reader)
    if form == "json":
        blocked = [to_plain_data(decision) for decision in found.blocked]
        click.echo(format_json({"sentence": found.sentence, "replayed": len(found.replayed), "blocked": blocked}))
    else:
        click.echo(found.sentence)
        for replayed in found.blocked:
            subject = ", ".join(f"{key}={value}" for key, value in replayed.subject.items())
            click.echo(
                one_line(
                    f"{format_iso(replayed.at)} exit {replayed.decision.exit_code}: {replayed.decision.sentence} ({subject})"
                )
            )
    return 0 if found.replayed else EXIT_UNDECIDED


@gate_command.command("self-test", epilog="Example: meshkit-chaos gate self-test --policy chaos-gate.yaml")
@POLICY_OPTION
@FORMAT
def self_test_command(policy: Path, form: str) -> int:
    """Check that the policy blocks bad builds. The command creates a synthetic history that opens the gate, and then adds each
    kind of bad result in turn.

    Exits with code 0 if every bad result closed the gate, 1 if the gate stayed open for one, and 2 if the policy can never open
    the gate.
    """
    test = run_self_test(read_policy(policy, None), now=SystemClock().wall_ns())
    if form == "json":
        click.echo(format_json(to_plain_data(test)))
    else:
        for case in test.planted:
            about = f" ({case.scenario})" if case.scenario else ""
            click.echo(f"{'OPENED' if case.opened else 'blocked'}  {one_line(case.situation + about)}")
    if not test.control.open:
        logger.warning(f"this policy can never open the gate, so the self-test proves nothing: {test.control.sentence}")
        return EXIT_UNDECIDED
    logger.info(f"{len(test.planted) - len(test.opened)} of {len(test.planted)} bad test cases were blocked")
    return 1 if test.opened else 0


@gate_command.command("log", epilog="Example: meshkit-chaos gate log --log chaos-gate.log.jsonl --verify")
@LOG
@click.option("--verify", "verifying", is_flag=True, help="Verify the hash chain of the log.")
@click.option(
    "--head",
    metavar="HASH",
    default="",
    help="Check that the log still contains the entry with this hash, which an earlier `gate log` printed as the head. "
    "Implies --verify.",
)
@FORMAT
def log_command(log: Path | None, verifying: bool, head: str, form: str) -> int:
    """Show the decisions and overrides in the gate log, oldest first, and the hash of the last entry (the head).

    With --verify, the command exits with code 1 if any entry up to the head was altered.
    """
    if log is None:
        raise UsageError("no gate log was specified", hint="pass its path with --log")
    chain = verify_log(GateLog(log).read(), head=head)
    problems = chain.problems if verifying or head else ()
    if form == "json":
        click.echo(format_json({"head": chain.head, "problems": list(problems), "entries": to_plain_data(chain.entries)}))
    else:
        for entry in chain.entries:
            click.echo(f"{entry.seq:>5}  {format_iso(entry.at)}  {one_line(format_log_entry(entry))}")
        click.echo(f"head {chain.head}")
    for problem in problems:
        logger.error(f"error: {log}: {problem}")
    if not problems and (verifying or head):
        anchored = (
            "and the log contains the given head"
            if head
            else "but without --head, a completely rewritten log would not be detected"
        )
        count = len(chain.entries)
        logger.info(f"{count} {'entry' if count == 1 else 'entries'}; the hash chain is intact, {anchored}")
    return 1 if problems else 0
