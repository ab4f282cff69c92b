"""Certificate faults: a member presents a certificate that its peers must reject, or a new one that they must accept."""

from typing import Final

from meshkit_chaos.faults.builders import (
    ReadingCheck,
    make_condition_effect,
    make_condition_inject,
    make_condition_revert,
)
from meshkit_chaos.faults.conditions import NEVER_SERVED, CertificateVariant, Figure, OtherCertificate, Reading
from meshkit_chaos.faults.kind import Aim, Fault
from meshkit_chaos.faults.parameters import Parameter
from meshkit_chaos.slo import Duration

_EXPECTED_VERIFY_CODES: Final[dict[CertificateVariant, frozenset[int]]] = {
    "expired": frozenset({10}),
    "wrong-name": frozenset({62, 64}),
    "other-authority": frozenset({7, 18, 19, 20, 21}),
}
"""The OpenSSL verification results that a client must report for each kind of untrusted certificate."""
_RECONNECT: Final = Parameter(
    name="reconnect",
    type="flag",
    default=False,
    doc="Close the member's open connections. Otherwise, existing connections keep working without the new certificate.",
)
_RESTART: Final = Parameter(
    name="restart",
    type="flag",
    default=False,
    doc="Restart the member at the injection and at the revert. Use this for a server that reads its certificate only at "
    "startup.",
)
_AGO: Final = Parameter(
    name="ago", type="duration", default="1h", minimum=1, maximum=365 * 86400, doc="How long ago the certificate expired."
)
_TRUSTS: Final = Parameter(
    name="believes",
    type="choice",
    choices=("both", "new"),
    default="both",
    doc="Which certificate authorities the member trusts during the fault: both the old and the new one, or only the `new` "
    "one.",
)


def _certificate_fault(
    kind: str, variant: CertificateVariant, summary: str, rejection: str, *extra_parameters: Parameter
) -> Fault:
    """Define a fault that replaces a member's TLS certificate with a ``variant``, such as an expired one.

    ``kind`` is the fault's name. ``rejection`` says why a client rejects the certificate, and is empty for a valid one.
    """

    def condition(aim: Aim) -> OtherCertificate:
        """Build the TLS certificate replacement that the parameters of one fault injection (``aim``) describe."""
        given = aim.parameters
        return OtherCertificate(
            what=variant,
            ago=aim.duration("ago") if "ago" in given else Duration(0),
            believes="new" if given.get("believes") == "new" else "both",
            restart=aim.flag("restart"),
            reconnect=aim.flag("reconnect"),
        )

    return Fault(
        kind=kind,
        summary=summary,
        inject=make_condition_inject(condition),
        revert=make_condition_revert("replace-certificate", restart=True),
        pulls=("replace-certificate",),
        undone_by=("lift", "start"),
        effect=make_condition_effect("replace-certificate", _check_file),
        effect_doc="the member's certificate file is replaced",
        # Whether a valid certificate gets served is the guarantee under test. An untrusted one tests nothing until it is.
        toll=make_condition_effect("replace-certificate", _make_handshake_check(variant)) if rejection else None,
        toll_doc=rejection and f"a new TLS handshake returns the new certificate, and {rejection}",
        example=f"- fault: {kind}\n  target: {{count: 1}}\n  with: {{reconnect: true}}\n  hold: 10s",
        parameters=(*extra_parameters, _RECONNECT, _RESTART),
        silences=False,
        may_end=True,
        harmless=not rejection,
        strains=True,
        asks_member=True,
    )


def _check_file(aim: Aim, reading: Reading) -> str | None:
    del aim
    return None if reading.measured.get(Figure.CERTIFICATE_IN_FILE) else "its certificate file does not have the replacement"


def _make_handshake_check(variant: CertificateVariant) -> ReadingCheck:
    """Return a check that a member serves an untrusted certificate, and that clients reject it for the intended reason."""

    def check(aim: Aim, reading: Reading) -> str | None:
        if Figure.CERTIFICATE_SERVED not in reading.measured:
            return f"{NEVER_SERVED}, because the member accepts none on the port set in `certificates`"
        if not reading.measured[Figure.CERTIFICATE_SERVED]:
            advice = "; if the server reads its certificate only at startup, add `with: {restart: true}`"
            return NEVER_SERVED + ("" if aim.flag("restart") else advice)
        verify_code = int(reading.measured[Figure.CERTIFICATE_ERROR])
        return (
            None
            if verify_code in _EXPECTED_VERIFY_CODES[variant]
            else f"clients reject the certificate for a different reason (OpenSSL error {verify_code})"
        )

    return check


CERTIFICATE_FAULTS: Final = (
    _certificate_fault(
        "certificate-expired",
        "expired",
        "Give the member an expired certificate, as if it had not been renewed.",
        "a client rejects it as expired",
        _AGO,
    ),
    _certificate_fault(
        "certificate-rotated",
        "rotated",
        "Give the member a new valid certificate with a new key. This should cause no disruption.",
        "",
    ),
    _certificate_fault(
        "wrong-name",
        "wrong-name",
        "Give the member a certificate that was issued for a different host name.",
        "a client rejects it because of its name",
    ),
    _certificate_fault(
        "authority-replaced",
        "other-authority",
        "Give the member a certificate from a new certificate authority that the other members do not trust yet.",
        "a client rejects it because its issuer is unknown",
        _TRUSTS,
    ),
)
