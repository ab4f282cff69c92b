"""TLS certificates that a run issues for its members: its own CA, the issued files, and what a member serves."""

from meshkit_chaos.environments.kinds.process.certificates.clients import (
    MemberClients,
    ServedCertificate,
    fetch_served_certificate,
)
from meshkit_chaos.environments.kinds.process.certificates.store import CertificateStore, issue_certificates, with_certificates

__all__ = [
    "CertificateStore",
    "MemberClients",
    "ServedCertificate",
    "fetch_served_certificate",
    "issue_certificates",
    "with_certificates",
]
