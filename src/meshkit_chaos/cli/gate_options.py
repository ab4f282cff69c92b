"""The release gate options that the ``gate`` and ``dashboard`` commands share."""

from __future__ import annotations

from pathlib import Path

import click

POLICY_REF = click.option("--policy-ref", metavar="REF", help="Read the policy from this git ref, such as origin/main.")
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
