"""Verification of approvers' SSH signatures on overrides, with OpenSSH and a file of allowed signers."""

import re
import subprocess
import tempfile
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from meshkit_chaos.gate.overrides.model import SIGNATURE_NAMESPACE, Override, SignatureCheck

_TIMEOUT_S: Final = 30
_PRINCIPAL: Final = re.compile(r"[A-Za-z0-9][\w.@+-]*")


def check_signatures(entries: Iterable[Override], allowed_signers: Path) -> tuple[SignatureCheck, ...]:
    """Verify every override that has a signature. A signature that cannot be verified is reported as a problem."""
    return tuple(_verify_signature(entry, allowed_signers) for entry in entries if entry.proof.kind == "signature")


def _verify_signature(entry: Override, allowed_signers: Path) -> SignatureCheck:
    if not _PRINCIPAL.fullmatch(entry.approver):
        return SignatureCheck(override=entry.id, problem=f"{entry.approver!r} is not a valid signer name")
    with tempfile.TemporaryDirectory(prefix="meshkit-chaos-") as folder:
        signature = Path(folder) / "override.sig"
        signature.write_text(entry.proof.reference.rstrip("\n") + "\n", encoding="utf-8")
        signer = ("-f", str(allowed_signers), "-I", entry.approver)
        command = ["ssh-keygen", "-Y", "verify", *signer, "-n", SIGNATURE_NAMESPACE, "-s", str(signature)]
        try:
            done = subprocess.run(command, input=entry.statement(), capture_output=True, check=False, timeout=_TIMEOUT_S)
        except (OSError, subprocess.TimeoutExpired) as error:
            return SignatureCheck(override=entry.id, problem=f"its signature cannot be verified: {error}")
    if done.returncode == 0:
        return SignatureCheck(override=entry.id, signer=entry.approver)
    stderr = "; ".join(line.strip() for line in done.stderr.decode("ascii", "replace").split("\n") if line.strip())
    detail = f" (ssh-keygen: {stderr[:300]})" if stderr.isprintable() and stderr else ""
    return SignatureCheck(
        override=entry.id, problem=f"its signature is not a valid signature of this override by {entry.approver}{detail}"
    )
