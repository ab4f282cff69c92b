"""TLS certificates that a run issues for its members: its own CA, the issued files, and what a member serves."""

from meshkit_chaos.environments.kinds.process.certificates.clients import MemberClients
from meshkit_chaos.environments.kinds.process.certificates.handshake import Served, served
from meshkit_chaos.environments.kinds.process.certificates.issued import Issued, issue_certificates, with_certificates

__all__ = ["Issued", "MemberClients", "Served", "issue_certificates", "served", "with_certificates"]
