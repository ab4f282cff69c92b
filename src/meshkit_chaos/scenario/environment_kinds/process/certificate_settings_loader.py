"""Building and linting of the ``certificates`` settings of a process environment."""

from __future__ import annotations

import re
from typing import Final

from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.process.certificates_yaml_schema import CertificatesText
from meshkit_chaos.scenario.health_check_lint import lint_template
from meshkit_chaos.scenario.lint.valid_template_variables import template_names_of
from meshkit_chaos.scenario.tls_certificate_settings import DEFAULT_FILES, KEY, PFX, CertificateSettings
from meshkit_chaos.slo import Duration
from meshkit_chaos.yaml_loading.key_to_field_bindings import build_value
from meshkit_chaos.yaml_loading.problem_collector import Location

_UNSAFE_PATH: Final = re.compile(r"^[/\\~]|(^|/)\.\.?(/|$)|/$|\\|\$\{")
_MIN_LIFETIME: Final = Duration(60 * 10**9)


def build_certificate_settings(text: CertificatesText | None, ports: tuple[str, ...]) -> CertificateSettings | None:
    """Build the settings for the TLS certificates that a run issues to members, or None if the file has none.

    If ``ports`` (the members' port names) has one entry, it is the default TLS port.
    """
    if text is None:
        return None
    own = text.files
    given = {} if own is None else {"cert": own.cert, "key": own.key_file, "authority": own.authority, "pfx": own.pfx}
    files = {**DEFAULT_FILES, **{purpose: path for purpose, path in given.items() if path}}
    port = text.port or (ports[0] if len(ports) == 1 else "")
    return build_value(CertificateSettings, text, port=port, files=files, reload=text.reload or "")


def lint_certificates(description: EnvironmentDescription, at: Location) -> None:
    """Lint the ``certificates`` settings of an environment file.

    Reports an unknown TLS port, too short a lifetime, unsafe file paths, and a private key that is listed as a log file.
    """
    certificates = description.certificates
    if certificates is None:
        return
    _lint_key_in_logs(certificates, description.logs, at.child("logs"))
    known, at = template_names_of(description), at.child("certificates")
    if certificates.port not in (known.ports or ()):
        message = (
            f"no member has the port {certificates.port!r}"
            if certificates.port
            else "the port on which members serve their certificates is not set"
        )
        hint = f"port: one of {', '.join(sorted(known.ports or ())) or 'the names under `ports`'}"
        at.report(
            "MC122",
            message,
            hint=at.child("port").suggest(certificates.port, known.ports or ()) or hint,
            of_key=not certificates.port,
        )
    if certificates.lifetime < _MIN_LIFETIME:
        at.child("lifetime").report(
            "MC122",
            f"a certificate lifetime of {certificates.lifetime} is shorter than most runs",
            hint=f"write {_MIN_LIFETIME} or more",
        )
    for number, name in enumerate(certificates.names):
        lint_template(name, at=at.child("names", number), known=known)
    for purpose, path in certificates.files.items():
        if _UNSAFE_PATH.search(path):
            hint = "use a path inside the member's directory, such as tls/cert.pem"
            at.child("files", purpose).report("MC121", f"{path!r} may be outside the member's directory", hint=hint)
    if len(set(certificates.files.values())) < len(certificates.files):
        at.child("files").report("MC110", "two of these files have the same path", hint="give each file its own path")


def _lint_key_in_logs(certificates: CertificateSettings, logs: tuple[str, ...], at: Location) -> None:
    """Report a ``logs`` entry that holds the private key, which would be stored with the results."""
    private = [_path_segments(path) for purpose, path in certificates.files.items() if purpose in {KEY, PFX}]
    for number, log in enumerate(logs):
        if _path_segments(log) in private:
            at.child(number).report(
                "MC129", f"{log!r} is the members' private key, which would be stored with the results", hint="remove it"
            )


def _path_segments(path: str) -> list[str]:
    return [segment for segment in path.split("/") if segment not in {"", "."}]
