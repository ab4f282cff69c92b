"""The release gate options that the ``gate`` and ``dashboard`` commands share."""

import re
from collections.abc import Sequence
from pathlib import Path

import click

from meshkit_chaos.base.errors import UsageError
from meshkit_chaos.cli.options import parse_key_values, trust_ref
from meshkit_chaos.gate.check import file_sha256
from meshkit_chaos.gate.evidence.commits import pin_subject
from meshkit_chaos.gate.reading import find_trusted_ref
from meshkit_chaos.gate.subject import Subject


def _trust_ref_or_origin(context: click.Context, parameter: click.Parameter, ref: str | None) -> str | None:
    trust_ref(context, parameter, ref if ref or context.resilient_parsing else find_trusted_ref(None))
    return ref


POLICY_REF = click.option(
    "--policy-ref",
    metavar="REF",
    is_eager=True,
    callback=_trust_ref_or_origin,
    help="Read the policy and the project file from this git ref.  [default: the default branch of origin, if it has the "
    "policy]",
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


def parse_subject(labels: tuple[str, ...], digests: tuple[str, ...]) -> Subject:
    """Return the release candidate that the options ``--subject`` and ``--digest`` describe. Raises UsageError.

    ``labels`` are KEY=VALUE texts, and each of ``digests`` is the path or SHA-256 of a binary, or MEMBER=SHA256.
    """
    members: dict[str, str] = {}
    files: list[str] = []
    for digest in digests:
        if any(
            all(path and (Path(path).is_file() or Path(path).is_dir()) for path in paths)
            for paths in ([digest], digest.split("+"))
        ):
            files.append(file_sha256(Path(digest)))
        elif re.fullmatch(r"(?:sha256:)?[0-9a-fA-F]{64}", digest):
            files.append(digest.removeprefix("sha256:").lower())
        elif "=" in digest:
            members |= parse_key_values([digest], option="--digest")
        else:
            raise UsageError(f"--digest {digest!r} is neither a file nor MEMBER=SHA256", hint="for example, --digest ./meshd")
    return Subject(pairs=_parse_labels(labels), members=members, digests=tuple(files))


def parse_pinned_subject(values: Sequence[str]) -> dict[str, str]:
    """Parse the ``--subject`` labels (KEY=VALUE) that identify the build under test, for storage.

    A git ref is replaced with its commit hash, because a ref can move.
    """
    return pin_subject(_parse_labels(values), Path())


def _parse_labels(values: Sequence[str]) -> dict[str, str]:
    labels = parse_key_values(values, option="--subject")
    if "commit" in labels and not labels["commit"].strip():
        raise UsageError(
            "--subject commit= has no value; expected a commit hash or a git ref",
            hint="check that the variable after = is set, or pass --subject commit=HEAD",
        )
    return labels
