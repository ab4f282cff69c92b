"""Building and linting of the ``certificates`` settings of a process environment."""

from __future__ import annotations

import re
from typing import Final

from meshkit_chaos.scenario.certificates import FILES, KEY, Certificates
from meshkit_chaos.scenario.checks import lint_template
from meshkit_chaos.scenario.environment import EnvironmentDescription
from meshkit_chaos.scenario.filling import filled
from meshkit_chaos.scenario.findings import At
from meshkit_chaos.scenario.kinds.process.grammar_certificates import CertificatesText
from meshkit_chaos.scenario.reachable import known_in
from meshkit_chaos.slo import Duration

_UNSAFE: Final = re.compile(r"^[/\\~]|(^|/)\.\.?(/|$)|/$|\\|\$\{")
_SHORTEST: Final = Duration(60 * 10**9)


def built_certificates(text: CertificatesText | None, ports: tuple[str, ...]) -> Certificates | None:
    """Build the certificate settings. If ``ports`` (the members' port names) has one entry, it is the default."""
    if text is None:
        return None
    own = text.files
    given = {} if own is None else {"cert": own.cert, "key": own.key_file, "authority": own.authority}
    files = {**FILES, **{what: path for what, path in given.items() if path}}
    port = text.port or (ports[0] if len(ports) == 1 else "")
    return filled(Certificates, text, port=port, files=files, reload=text.reload or "")


def lint_certificates(description: EnvironmentDescription, at: At) -> None:
    """Report an unknown TLS port, a too short lifetime, unsafe file paths, and a private key listed as a log."""
    certificates = description.certificates
    if certificates is None:
        return
    _lint_logs(certificates, description.logs, at.below("logs"))
    known, at = known_in(description), at.below("certificates")
    if certificates.port not in (known.ports or ()):
        said = (
            f"no member has the port {certificates.port!r}"
            if certificates.port
            else "the port on which members serve their certificates is not set"
        )
        hint = f"port: one of {', '.join(sorted(known.ports or ())) or 'the names under `ports`'}"
        at.say(
            "MC122",
            said,
            hint=at.below("port").meant(certificates.port, known.ports or ()) or hint,
            of_key=not certificates.port,
        )
    if certificates.lifetime < _SHORTEST:
        at.below("lifetime").say(
            "MC122",
            f"a certificate lifetime of {certificates.lifetime} is shorter than most runs",
            hint=f"write {_SHORTEST} or more",
        )
    for number, name in enumerate(certificates.names):
        lint_template(name, at=at.below("names", number), known=known)
    for what, path in certificates.files.items():
        if _UNSAFE.search(path):
            hint = "use a path inside the member's directory, such as tls/cert.pem"
            at.below("files", what).say("MC121", f"{path!r} may be outside the member's directory", hint=hint)
    if len(set(certificates.files.values())) < len(certificates.files):
        at.below("files").say("MC110", "two of these files have the same path", hint="give each file its own path")


def _lint_logs(certificates: Certificates, logs: tuple[str, ...], at: At) -> None:
    """Report a ``logs`` entry that is the private key, which would be stored with the results."""
    for number, log in enumerate(logs):
        if _steps(log) == _steps(certificates.files[KEY]):
            at.below(number).say(
                "MC129", f"{log!r} is the members' private key, which would be stored with the results", hint="remove it"
            )


def _steps(path: str) -> list[str]:
    """Split a path at slashes, and drop empty and ``.`` segments."""
    return [step for step in path.split("/") if step not in {"", "."}]
