"""The JUnit XML writer for runs, gate decisions, scenario tests and builds.

It escapes all text and adds the totals. Nothing is ever ``<skipped>``, because CI systems treat that as harmless.
"""

import re
from collections.abc import Mapping, Sequence
from typing import Final, Literal
from xml.etree import ElementTree as ET

from msgspec import Struct

from meshkit_chaos.base.escaping import escape_unprintable, one_line

_XML_ILLEGAL: Final = re.compile(r"[\x00-\x08\x0b-\x1f\ud800-\udfff\ufffe\uffff]")


class CaseProblem(Struct, frozen=True, kw_only=True):
    """Why a test case did not pass. A ``failure`` has evidence against it, and an ``error`` lacks evidence."""

    kind: Literal["failure", "error"]
    type: str
    message: str
    text: str = ""


class Case(Struct, frozen=True, kw_only=True):
    """A test case, which CI systems identify by ``classname`` and ``name``. ``source`` is its file and line."""

    classname: str
    name: str
    problem: CaseProblem | None = None
    output: str = ""
    seconds: float = 0.0
    source: tuple[str, int] | None = None


class Suite(Struct, frozen=True, kw_only=True):
    name: str
    cases: Sequence[Case]
    properties: Mapping[str, str] = {}
    output: str = ""


def qualify_classname(classname: str, *, environment: str = "", cluster: str = "") -> str:
    """Append where a case ran, if known, to its classname: ``leader-killed [etcd-lab-1f0c22ab, cluster=eu-1]``."""
    place = ", ".join(part for part in (environment, cluster and f"cluster={cluster}") if part)
    return f"{classname} [{place}]" if place else classname


def render_junit(name: str, suites: Sequence[Suite]) -> bytes:
    """Render test suites as UTF-8 JUnit XML with a final newline."""
    root = ET.Element("testsuites", {"name": name} | _totals([case for suite in suites for case in suite.cases]))
    for suite in suites:
        element = _add(root, "testsuite", name=suite.name, **_totals(suite.cases), skipped="0")
        if suite.properties:
            properties = _add(element, "properties")
            for key, value in suite.properties.items():
                _add(properties, "property", name=key, value=value)
        for case in suite.cases:
            _add_case(element, case)
        if suite.output:
            _add(element, "system-out", suite.output)
    ET.indent(root)
    document: bytes = ET.tostring(root, encoding="utf-8", xml_declaration=True)
    return document + b"\n"


def _add_case(suite: ET.Element, case: Case) -> None:
    source = {"file": case.source[0], "line": str(case.source[1])} if case.source else {}
    element = _add(suite, "testcase", classname=case.classname, name=case.name, time=f"{case.seconds:.3f}", **source)
    if problem := case.problem:
        _add(element, problem.kind, problem.text, message=problem.message, type=problem.type)
    if case.output:
        _add(element, "system-out", case.output)


def _totals(cases: Sequence[Case]) -> dict[str, str]:
    kinds = [case.problem.kind for case in cases if case.problem]
    return {
        "tests": str(len(cases)),
        "failures": str(kinds.count("failure")),
        "errors": str(kinds.count("error")),
        "time": f"{sum(case.seconds for case in cases):.3f}",
    }


def _add(parent: ET.Element, tag: str, text: str = "", /, **attributes: str) -> ET.Element:
    """Append an element whose text and attributes may be untrusted."""
    element = ET.SubElement(parent, tag, {name: _to_xml_text(one_line(value)) for name, value in attributes.items()})
    element.text = _to_xml_text(text)
    return element


def _to_xml_text(text: str) -> str:
    return _XML_ILLEGAL.sub("\ufffd", escape_unprintable(text))
