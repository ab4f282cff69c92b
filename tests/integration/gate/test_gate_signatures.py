"""Tests of approvers' signatures, verified by the real OpenSSH with keys that are generated for the test."""

import shutil
import subprocess
from pathlib import Path

import pytest
from msgspec import structs

from meshkit_chaos.gate.evaluation import evaluate_gate
from meshkit_chaos.gate.evidence.sources import Sources
from meshkit_chaos.gate.model import Decision
from meshkit_chaos.gate.overrides.model import SIGNATURE_NAMESPACE, Overrides, Proof
from meshkit_chaos.gate.overrides.signatures import check_signatures
from tests.support.gate.gate_builders import make_decision, make_history, make_overrides, make_result
from tests.support.gate.override_texts import OVERRIDE_TEMPLATE

pytestmark = pytest.mark.skipif(shutil.which("ssh-keygen") is None, reason="ssh-keygen (OpenSSH) is not installed")

VALID_OVERRIDES = make_overrides(OVERRIDE_TEMPLATE % "{within: 9s}")


@pytest.fixture
def signers(tmp_path: Path) -> Path:
    """Generate keys for bo and eve, and return an allowed-signers file that lists only bo."""
    for name in ("bo", "eve"):
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", name, "-f", tmp_path / name], check=True)
    allowed = tmp_path / "allowed"
    allowed.write_text(f"bo {(tmp_path / 'bo.pub').read_text(encoding='utf-8')}", encoding="utf-8")
    return allowed


def sign_override(folder: Path, by: str, *, namespace: str = SIGNATURE_NAMESPACE, accept: str = "{within: 9s}") -> Overrides:
    """Return the valid override with a signature. ``accept`` is the value that it had when it was signed."""
    statement = make_overrides(OVERRIDE_TEMPLATE % accept).entries[0].statement()
    done = subprocess.run(
        ["ssh-keygen", "-q", "-Y", "sign", "-f", folder / by, "-n", namespace], input=statement, capture_output=True, check=True
    )
    entry = structs.replace(VALID_OVERRIDES.entries[0], proof=Proof(kind="signature", reference=done.stdout.decode("ascii")))
    return structs.replace(VALID_OVERRIDES, entries=(entry,))


def decide_with_signatures(file: Overrides, allowed: Path) -> Decision:
    from tests.support.gate.gate_builders import NOW, SUBJECT, make_policy  # noqa: PLC0415  # used only here

    sources = Sources(make_history(make_result("fail")), make_policy(), SUBJECT, now=NOW)
    checked = check_signatures(file.entries, allowed)
    return evaluate_gate(sources, file, checked=checked)


def test_override_signed_by_its_approver_is_accepted(signers: Path, golden) -> None:
    """An override that its approver signed is used, and the decision says that the signature was verified."""
    found = decide_with_signatures(sign_override(signers.parent, "bo"), signers)
    assert found.open
    assert found.overrides[0].identity == golden


@pytest.mark.parametrize(
    ("by", "more"),
    [("eve", {}), ("bo", {"namespace": "git"}), ("bo", {"accept": "{within: 7s}"})],
    ids=["another key", "made for something else", "over another number"],
)
def test_wrong_signature_is_rejected(signers: Path, by: str, more: dict[str, str]) -> None:
    """A signature with another key, in another namespace or over different content closes the gate."""
    found = decide_with_signatures(sign_override(signers.parent, by, **more), signers)
    assert (found.exit_code, found.overrides[0].refusal) == (1, "bad-signature")


def test_malformed_signature_or_approver_is_rejected(signers: Path) -> None:
    """A value that is not a signature is rejected, and so is an approver name that looks like a command-line option."""
    for changes in ({"proof": Proof(kind="signature", reference="rubbish")}, {"approver": "-bo"}):
        entry = structs.replace(sign_override(signers.parent, "bo").entries[0], **changes)
        found = decide_with_signatures(structs.replace(VALID_OVERRIDES, entries=(entry,)), signers)
        assert (found.exit_code, found.overrides[0].refusal) == (1, "bad-signature")


def test_unsigned_override_is_reported_as_unverified(golden) -> None:
    """An unsigned override is accepted on the basis of branch protection, and the decision states that."""
    found = make_decision(make_history(make_result("fail")), file=VALID_OVERRIDES)
    assert found.open
    assert found.overrides[0].identity == golden
    entry = structs.replace(VALID_OVERRIDES.entries[0], proof=Proof(kind="review", reference="https://forge.example/7"))
    identity = (
        make_decision(make_history(make_result("fail")), file=structs.replace(VALID_OVERRIDES, entries=(entry,)))
        .overrides[0]
        .identity
    )
    assert identity == golden
