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

from meshkit_chaos.network.clients import tls_context
from meshkit_chaos.network.http_transport import Connect
from meshkit_chaos.scenario.metric_sources import TlsFiles

_WITHIN_S: Final = 1.0
_PIECE: Final = 65536


@dataclass(frozen=True, slots=True)
class Served:
    """The certificate that a member served in a handshake.

    ``digest`` is its SHA-256. ``verify_code`` is OpenSSL's code for why verification failed, or 0 if it succeeded.
    """

    digest: str
    refusal: int


def digest_of(pem: str) -> str:
    """Return the SHA-256 of a PEM certificate's DER encoding."""
    return hashlib.sha256(ssl.PEM_cert_to_DER_cert(pem)).hexdigest()


async def served(connect: Connect, host: str, port: int, files: TlsFiles) -> Served | None:
    """Return the certificate that a server presents and its verification result, or None if no TLS server responds.

    ``files`` holds our client certificate and the authorities that we trust.
    """
    try:
        async with asyncio.timeout(_WITHIN_S):
            seen = await _shake_hands(connect, host, port, _context(files, closely=False))
            try:
                await _shake_hands(connect, host, port, _context(files, closely=True))
            except ssl.SSLCertVerificationError as error:
                return Served(seen, error.verify_code)
            return Served(seen, 0)
    except (OSError, TimeoutError):
        return None


def _context(files: TlsFiles, *, closely: bool) -> ssl.SSLContext:
    context = tls_context(files, Path(), of="the observer")
    context.check_hostname = closely
    context.verify_mode = ssl.CERT_REQUIRED if closely else ssl.CERT_NONE
    return context


async def _shake_hands(connect: Connect, host: str, port: int, context: ssl.SSLContext) -> str:
    """Perform a TLS handshake and return the SHA-256 of the server's certificate. Raises OSError."""
    reader, writer = await connect(host, port)
    heard, to_say = ssl.MemoryBIO(), ssl.MemoryBIO()
    talk = context.wrap_bio(heard, to_say, server_hostname=host)
    try:
        while not _agreed(talk):
            writer.write(to_say.read())
            if not (answer := await reader.read(_PIECE)):
                raise ConnectionResetError("the handshake was interrupted")
            heard.write(answer)
        writer.write(to_say.read())
        return hashlib.sha256(talk.getpeercert(binary_form=True) or b"").hexdigest()
    finally:
        writer.close()


def _agreed(talk: ssl.SSLObject) -> bool:
    """Continue a TLS handshake, and return whether it is complete."""
    try:
        talk.do_handshake()
    except ssl.SSLWantReadError:
        return False
    return True
