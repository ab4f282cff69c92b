"""Lint rules for HTTP, TCP and command checks: valid addresses and known templates."""

import re
from collections.abc import Iterator
from typing import Final

from meshkit_chaos.scenario.templates import TemplateNames, template_problem
from meshkit_chaos.scenario.yaml.problems import Location
from meshkit_chaos.slo import Check, CommandCheck, HttpCheck, TcpCheck
from meshkit_chaos.slo.probe import CertificateCheck, ReadyCheck

_URL_PREFIXES: Final = ("http://", "https://", "${")
_FULL_ADDRESS_TEMPLATE: Final = re.compile(r"\$\{(joined|var|secret)\.")
"""Matches templates whose value may be a whole address, including the port."""


def lint_check(check: Check, *, at: Location, known: TemplateNames) -> None:
    """Lint the templates and address of a check. ``at`` is the mapping with the ``http``, ``tcp`` or ``command`` key."""
    for place, text in templated_strings(check, at):
        lint_template(text, at=place, known=known)
    if isinstance(check, HttpCheck):
        lint_url(check.url, at=at.child("http", "url"))
    if isinstance(check, TcpCheck):
        lint_address(check.address, at=at.child("tcp", "address"))


def lint_address(address: str, *, at: Location) -> None:
    if ":" not in address and not _FULL_ADDRESS_TEMPLATE.search(address):
        at.report("MC126", f"{address!r} has no port", hint="write host:port")


def lint_url(url: str, *, at: Location) -> None:
    """Report a URL that starts with neither ``http://``, ``https://`` nor a template."""
    if not url.startswith(_URL_PREFIXES):
        hint = f"write http://{url.rsplit('://', maxsplit=1)[-1]}"
        at.report("MC126", f"{url!r} does not start with http:// or https://", hint=hint)


def lint_template(text: str, *, at: Location, known: TemplateNames) -> None:
    """Report a malformed or unknown ``${…}`` template in a string, as a lint problem at the YAML location ``at``."""
    if "${" in text and (found := template_problem(text, known)) is not None:
        at.report("MC116", found[0], hint=found[1])


def templated_strings(check: Check, at: Location) -> Iterator[tuple[Location, str]]:
    """Yield the YAML location and text of each string in an HTTP, TCP or command check that may contain ``${…}``."""
    match check:
        case HttpCheck():
            yield at.child("http", "url"), check.url
            if check.body is not None:
                yield at.child("http", "body"), check.body
            for name, value in check.headers.items():
                yield at.child("http", "headers", name), value
            if isinstance(check.equals, str):
                yield at.child("http", "equals"), check.equals
        case TcpCheck():
            for key in ("address", "send", "expect", "until"):
                if (text := getattr(check, key)) is not None:
                    yield at.child("tcp", key), text
        case CommandCheck():
            for position, argument in enumerate(check.argv):
                yield at.child("command", position), argument
        case ReadyCheck() | CertificateCheck():
            pass
