"""Open a new TLS handshake with a member to see which certificate it serves and whether a client accepts it.

Existing connections show nothing, because they outlive a change of certificate.
"""

from __future__ import annotations

import asyncio
import hashlib
import ssl
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from meshkit_chaos.network.http_connection_pool import Connect
from meshkit_chaos.network.member_http_clients import tls_context
from meshkit_chaos.scenario.metrics_server_settings import TlsFiles

_TIMEOUT_S: Final = 1.0
_CHUNK_BYTES: Final = 65536


@dataclass(frozen=True, slots=True)
class ServedCertificate:
    """The certificate that a member served in a handshake.

    ``digest`` is its SHA-256. ``verify_code`` is OpenSSL's code for why verification failed, or 0 if it succeeded.
    """

    digest: str
    verify_code: int


def certificate_digest(pem: str) -> str:
    """Return the SHA-256 of a PEM certificate's DER encoding."""
    return hashlib.sha256(ssl.PEM_cert_to_DER_cert(pem)).hexdigest()


async def fetch_served_certificate(connect: Connect, host: str, port: int, files: TlsFiles) -> ServedCertificate | None:
    """Return the certificate that a server presents and its verification result, or None if no TLS server responds.

    ``files`` holds our client certificate and the authorities that we trust.
    """
    try:
        async with asyncio.timeout(_TIMEOUT_S):
            digest = await _perform_handshake(connect, host, port, _build_tls_context(files, verify=False))
            try:
                await _perform_handshake(connect, host, port, _build_tls_context(files, verify=True))
            except ssl.SSLCertVerificationError as error:
                return ServedCertificate(digest, error.verify_code)
            return ServedCertificate(digest, 0)
    except (OSError, TimeoutError):
        return None


def _build_tls_context(files: TlsFiles, *, verify: bool) -> ssl.SSLContext:
    context = tls_context(files, Path(), of="the observer")
    context.check_hostname = verify
    context.verify_mode = ssl.CERT_REQUIRED if verify else ssl.CERT_NONE
    return context


async def _perform_handshake(connect: Connect, host: str, port: int, context: ssl.SSLContext) -> str:
    """Perform a TLS handshake and return the SHA-256 of the server's certificate. Raises OSError."""
    reader, writer = await connect(host, port)
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    tls = context.wrap_bio(incoming, outgoing, server_hostname=host)
    try:
        while not _advance_handshake(tls):
            writer.write(outgoing.read())
            if not (chunk := await reader.read(_CHUNK_BYTES)):
                raise ConnectionResetError("the handshake was interrupted")
            incoming.write(chunk)
        writer.write(outgoing.read())
        return hashlib.sha256(tls.getpeercert(binary_form=True) or b"").hexdigest()
    finally:
        writer.close()


def _advance_handshake(tls: ssl.SSLObject) -> bool:
    """Continue a TLS handshake, and return whether it is complete."""
    try:
        tls.do_handshake()
    except ssl.SSLWantReadError:
        return False
    return True
