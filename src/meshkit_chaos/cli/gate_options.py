"""The release gate options that the ``gate`` and ``dashboard`` commands share."""

from __future__ import annotations

from pathlib import Path

import click

from meshkit_chaos.cli.project_defaults import trust_ref

POLICY_REF = click.option(
    "--policy-ref",
    metavar="REF",
    is_eager=True,
    callback=trust_ref,
    help="Read the policy and the project file from this git ref, such as origin/main.",
)
SIGNERS = click.option(
    "--allowed-signers",
    type=click.Path(path_type=Path, exists=True, dir_okay=False),
    help="Verify the SSH signatures of overrides against this allowed signers file, in the format of ssh-keygen.",
)
LOG = click.option(
    "--log",
    "log",
    type=click.Path(path_type=Path),
    envvar="MESHKIT_CHAOS_GATE_LOG",
    show_envvar=True,
    help="The audit log of gate decisions, which `gate check --log` writes.",
)
