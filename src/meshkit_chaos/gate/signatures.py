"""Verification of approvers' SSH signatures on overrides, with OpenSSH and a file of allowed signers."""

from __future__ import annotations

import re
import subprocess
import tempfile
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from meshkit_chaos.gate.overrides import NAMESPACE, CheckedOverride, Override

_SECONDS: Final = 30
_PRINCIPAL: Final = re.compile(r"[A-Za-z0-9][\w.@+-]*")


def check_signatures(entries: Iterable[Override], allowed: Path) -> tuple[CheckedOverride, ...]:
    """Verify every override that has a signature. A signature that cannot be verified is reported as a problem."""
    return tuple(_checked(entry, allowed) for entry in entries if entry.proof.kind == "signature")


def _checked(entry: Override, allowed: Path) -> CheckedOverride:
    """Verify one override's signature with ``ssh-keygen``."""
    if not _PRINCIPAL.fullmatch(entry.approver):
        return CheckedOverride(override=entry.id, problem=f"{entry.approver!r} is not a valid signer name")
    with tempfile.TemporaryDirectory(prefix="meshkit-chaos-") as folder:
        signature = Path(folder) / "override.sig"
        signature.write_text(entry.proof.reference.rstrip("\n") + "\n", encoding="utf-8")
        command = [
            "ssh-keygen",
            "-Y",
            "verify",
            "-f",
            str(allowed),
            "-I",
            entry.approver,
            "-n",
            NAMESPACE,
            "-s",
            str(signature),
        ]
        try:
            done = subprocess.run(command, input=entry.statement(), capture_output=True, check=False, timeout=_SECONDS)
        except (OSError, subprocess.TimeoutExpired) as error:
            return CheckedOverride(override=entry.id, problem=f"its signature cannot be verified: {error}")
    if done.returncode == 0:
        return CheckedOverride(override=entry.id, signer=entry.approver)
    said = "; ".join(line.strip() for line in done.stderr.decode("ascii", "replace").split("\n") if line.strip())
    told = f" (ssh-keygen: {said[:300]})" if said.isprintable() and said else ""
    return CheckedOverride(
        override=entry.id, problem=f"its signature is not a valid signature of this override by {entry.approver}{told}"
    )
