"""HMAC signatures for the custom webhook: signing a request body, and verifying it in a receiver.

The header is ``Meshkit-Chaos-Signature: t=SECONDS,v1=HEX``, where HEX is the HMAC-SHA256, with the shared secret, of
``SECONDS``, a dot, and the body. A receiver computes it over the *raw* bytes that it received, compares in constant time, and
rejects old timestamps.
"""

import hashlib
import hmac
import re
from typing import Final

HEADER: Final = "Meshkit-Chaos-Signature"
TOLERANCE_S: Final = 300


def signature(secret: str, body: bytes, *, at_s: int) -> str:
    """Return the value of the signature header for a webhook body that is sent at ``at_s`` (Unix seconds)."""
    return f"t={at_s},v1={_hmac_hex(secret, body, at_s)}"


def verified(secret: str, body: bytes, header: str, *, now_s: int) -> bool:
    """Return whether a webhook body was signed with the secret within five minutes of now, before or after."""
    found = re.fullmatch(r"t=([0-9]{1,12}),v1=([0-9a-f]{64})", header)
    if found is None or abs(now_s - int(found[1])) > TOLERANCE_S:
        return False
    return hmac.compare_digest(found[2], _hmac_hex(secret, body, int(found[1])))


def _hmac_hex(secret: str, body: bytes, at_s: int) -> str:
    """Return the hexadecimal HMAC-SHA256 of the timestamp, a dot and the body."""
    return hmac.new(secret.encode(), f"{at_s}.".encode() + body, hashlib.sha256).hexdigest()
