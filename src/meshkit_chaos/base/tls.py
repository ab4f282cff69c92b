"""The one way to build a TLS context, so that every connection accepts the same certificates as curl and Prometheus."""

import ssl
from pathlib import Path

lazy import httpx2


def create_tls_context(
    purpose: ssl.Purpose = ssl.Purpose.SERVER_AUTH, *, ca_file: Path | str | None = None, ca_text: str | None = None
) -> ssl.SSLContext:
    """Return a context that trusts the given authorities. Raises OSError if they cannot be loaded.

    A client that is given none trusts those of ``SSL_CERT_FILE``, ``SSL_CERT_DIR`` or the system.
    """
    if ca_file or ca_text or purpose is ssl.Purpose.CLIENT_AUTH:
        context = ssl.create_default_context(purpose, cafile=ca_file or None, cadata=ca_text or None)
    else:
        context = httpx2.create_ssl_context()
    # Python alone requires the extensions of RFC 5280, which an authority from `openssl req -x509` lacks.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context
