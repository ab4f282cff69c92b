"""HTTP clients for members with TLS, and a handshake that shows which certificate a member presents.

Existing connections show nothing, because they outlive a change of certificate.
"""

import asyncio
import hashlib
import ssl
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Final

import httpx2

from meshkit_chaos.environments.kinds.process.certificates.store import CertificateStore
from meshkit_chaos.environments.network.http_clients import member_client, tls_context
from meshkit_chaos.environments.network.pool import Connect
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.environment.settings import TlsFiles

# HTTP clients for members: one that only observes them, and one that verifies them as a user's client would.
#
# If the run issued the certificates, the observing client accepts any certificate, so that a certificate fault does not hide
# the member. The verifying client reconnects for each request, because an open connection hides an expired certificate and a
# server that accepts no new connections.

_NO_KEEP_ALIVE: Final = httpx2.Limits(max_connections=1000, max_keepalive_connections=0)


class MemberClients:
    """The HTTP clients for an environment's members, created on first use because certificates exist only after deployment.

    ``connect`` opens connections if members cannot be reached directly.
    """

    def __init__(self, description: EnvironmentDescription, data: Path, connect: Connect | None) -> None:
        self._description, self._connect = description, connect
        own = description.certificates if description.tls is None else None
        self._issued = CertificateStore(data, own) if own is not None else None

    @cached_property
    def seeing(self) -> httpx2.AsyncClient:
        """The HTTP client for observing members, which reuses connections and does not verify run-issued certificates."""
        if self._issued is None:
            return member_client(self._description.tls, Path(self._description.path).parent, connect=self._connect)
        return member_client(self._issued.observer_tls_files(insecure=True), Path(), connect=self._connect)

    @cached_property
    def connecting(self) -> httpx2.AsyncClient:
        """The HTTP client that verifies certificates and opens a new connection for each request."""
        return member_client(*self.tls, connect=self._connect, limits=_NO_KEEP_ALIVE)

    @property
    def tls(self) -> tuple[TlsFiles | None, Path]:
        """The certificates with which a user would connect, and the folder of their relative paths."""
        if self._issued is None:
            return self._description.tls, Path(self._description.path).parent
        return self._issued.observer_tls_files(), Path()

    def client_for_checks(self, *, keep_alive: bool) -> httpx2.AsyncClient:
        """Return the HTTP client for a check that should see a member as a user would.

        Faults can replace issued certificates, so these are verified in a new handshake regardless of ``keep_alive``.
        """
        return self.seeing if keep_alive and self._issued is None else self.connecting

    async def close(self) -> None:
        for name in ("seeing", "connecting"):
            if name in self.__dict__:
                await self.__dict__[name].aclose()


_SILENCE_TIMEOUT_S: Final = 1.0
"""Limits each wait for the server, so that this process's own share of a handshake may be slow."""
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
        digest = await _perform_handshake(connect, host, port, _build_tls_context(files, verify=False))
        try:
            await _perform_handshake(connect, host, port, _build_tls_context(files, verify=True))
        except ssl.SSLCertVerificationError as error:
            return ServedCertificate(digest, error.verify_code)
        return ServedCertificate(digest, 0)
    except OSError:
        return None


def _build_tls_context(files: TlsFiles, *, verify: bool) -> ssl.SSLContext:
    context = tls_context(files, Path(), of="the observer")
    context.check_hostname = verify
    context.verify_mode = ssl.CERT_REQUIRED if verify else ssl.CERT_NONE
    return context


async def _perform_handshake(connect: Connect, host: str, port: int, context: ssl.SSLContext) -> str:
    """Perform a TLS handshake and return the SHA-256 of the server's certificate. Raises OSError."""
    reader, writer = await asyncio.wait_for(connect(host, port), _SILENCE_TIMEOUT_S)
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    tls = context.wrap_bio(incoming, outgoing, server_hostname=host)
    try:
        while not _advance_handshake(tls):
            writer.write(outgoing.read())
            if not (chunk := await asyncio.wait_for(reader.read(_CHUNK_BYTES), _SILENCE_TIMEOUT_S)):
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
