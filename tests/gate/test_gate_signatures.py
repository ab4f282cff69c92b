"""Tests of approvers' signatures, verified by the real OpenSSH with keys that are generated for the test."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

import pytest
from gate_worlds import decided, history, overrides, result
from msgspec import structs
from test_gate_law import ACCEPT

from meshkit_chaos.gate.decision import Decision
from meshkit_chaos.gate.evidence_collection import gather_evidence
from meshkit_chaos.gate.override_signatures import check_signatures
from meshkit_chaos.gate.overrides import SIGNATURE_NAMESPACE, Overrides, Proof
from meshkit_chaos.gate.policy_evaluation import decide

pytestmark = pytest.mark.skipif(shutil.which("ssh-keygen") is None, reason="ssh-keygen (OpenSSH) is not installed")
FAIR = overrides(ACCEPT % "{within: 9s}")


@pytest.fixture
def signers(tmp_path: Path) -> Path:
    """Generate keys for bo and eve, and return an allowed-signers file that lists only bo."""
    for name in ("bo", "eve"):
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", name, "-f", tmp_path / name], check=True)
    allowed = tmp_path / "allowed"
    allowed.write_text(f"bo {(tmp_path / 'bo.pub').read_text(encoding='utf-8')}", encoding="utf-8")
    return allowed


def signed(folder: Path, by: str, *, namespace: str = SIGNATURE_NAMESPACE, accept: str = "{within: 9s}") -> Overrides:
    """Return the valid override with a signature. ``accept`` is the value that it had when it was signed."""
    statement = overrides(ACCEPT % accept).entries[0].statement()
    done = subprocess.run(
        ["ssh-keygen", "-q", "-Y", "sign", "-f", folder / by, "-n", namespace], input=statement, capture_output=True, check=True
    )
    entry = structs.replace(FAIR.entries[0], proof=Proof(kind="signature", reference=done.stdout.decode("ascii")))
    return structs.replace(FAIR, entries=(entry,))


def decision(file: Overrides, allowed: Path) -> Decision:
    from gate_worlds import NOW, SUBJECT, policy  # noqa: PLC0415  # used only here

    evidence = gather_evidence(history(result("fail")), policy(), SUBJECT, now=NOW)
    checked = check_signatures(file.entries, allowed)
    return decide(policy(), evidence, subject=SUBJECT, now=NOW, overrides=file, checked=checked)


def test_a_signature_of_the_approver_is_proof(signers: Path, golden) -> None:
    """An override that its approver signed is used, and the decision says that the signature was verified."""
    found = decision(signed(signers.parent, "bo"), signers)
    assert found.open
    assert found.overrides[0].identity == golden


@pytest.mark.parametrize(
    ("by", "more"),
    [("eve", {}), ("bo", {"namespace": "git"}), ("bo", {"accept": "{within: 7s}"})],
    ids=["another key", "made for something else", "over another number"],
)
def test_any_other_signature_is_refused(signers: Path, by: str, more: dict[str, str]) -> None:
    """A signature with another key, in another namespace or over different content closes the gate."""
    found = decision(signed(signers.parent, by, **more), signers)
    assert (found.exit_code, found.overrides[0].refusal) == (1, "bad-signature")


def test_rubbish_is_no_signature(signers: Path) -> None:
    """A value that is not a signature is rejected, and so is an approver name that looks like a command-line option."""
    for changes in ({"proof": Proof(kind="signature", reference="rubbish")}, {"approver": "-bo"}):
        entry = structs.replace(signed(signers.parent, "bo").entries[0], **changes)
        found = decision(structs.replace(FAIR, entries=(entry,)), signers)
        assert (found.exit_code, found.overrides[0].refusal) == (1, "bad-signature")


def test_without_proof_the_decision_says_so(golden) -> None:
    """An unsigned override is accepted on the basis of branch protection, and the decision states that."""
    found = decided(history(result("fail")), file=FAIR)
    assert found.open
    assert found.overrides[0].identity == golden
    entry = structs.replace(FAIR.entries[0], proof=Proof(kind="review", reference="https://forge.example/7"))
    told = decided(history(result("fail")), file=structs.replace(FAIR, entries=(entry,))).overrides[0].identity
    assert told == golden
