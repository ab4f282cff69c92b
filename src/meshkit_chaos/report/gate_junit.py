"""A gate decision as JUnit XML, with a suite per requirement, a case per scenario, and a case for the decision.

A blocking item is a ``<failure>`` if there is evidence against it, and an ``<error>`` if evidence is missing. Nothing is ever
``<skipped>``. Items in shadow mode have no case, and appear in the text of the decision's case.

One decision covers all clusters and environments that the policy requires. Classnames include a cluster only if the subject
states one.
"""

from __future__ import annotations

from typing import Final
from xml.etree import ElementTree as ET

from meshkit_chaos.gate.decision_data_model import FAILURE_CODES, Decision, Item
from meshkit_chaos.report.gate_text import decision_text
from meshkit_chaos.report.gate_wording import format_headline, item_details, item_name
from meshkit_chaos.report.junit import qualify_classname, to_xml_text
from meshkit_chaos.report.text_escaping import one_line

_POLICY: Final = "policy"


def decision_junit(decision: Decision) -> bytes:
    """Render a gate decision as UTF-8 JUnit XML with a final newline."""
    root = ET.Element("testsuites", name="meshkit-chaos gate")
    cluster = decision.subject.get("cluster", "")
    root.append(_decision_suite(decision, cluster=cluster))
    blocking = [item for item in decision.items if item.mode == "blocking"]
    for requirement in dict.fromkeys(item.requirement for item in blocking):
        root.append(
            _requirement_suite(requirement, [item for item in blocking if item.requirement == requirement], cluster=cluster)
        )
    for count in ("tests", "failures", "errors"):
        root.set(count, str(sum(int(suite.get(count, "0")) for suite in root)))
    ET.indent(root)
    document: bytes = ET.tostring(root, encoding="utf-8", xml_declaration=True)
    return document + b"\n"


def _decision_suite(decision: Decision, *, cluster: str) -> ET.Element:
    """Build the JUnit suite whose single test case is the overall gate decision."""
    suite = ET.Element("testsuite", name="gate")
    case = ET.SubElement(suite, "testcase", classname=qualify_classname("gate", cluster=cluster), name="decision", time="0.000")
    if not decision.open:
        kind = "failure" if any(item.blocks and item.code in FAILURE_CODES for item in decision.items) else "error"
        problem = ET.SubElement(case, kind, message=to_xml_text(format_headline(decision)), type="blocked")
        problem.text = to_xml_text(format_headline(decision))
    ET.SubElement(case, "system-out").text = to_xml_text(decision_text(decision))
    return _add_totals(suite)


def _requirement_suite(requirement: str, items: list[Item], *, cluster: str) -> ET.Element:
    """Build the JUnit suite for one requirement of the release gate policy, with a test case for each of its checks."""
    suite = ET.Element("testsuite", name=to_xml_text(f"gate {requirement or _POLICY}"))
    classname = qualify_classname(f"gate.{requirement or _POLICY}", cluster=cluster)
    for item in items:
        case = ET.SubElement(suite, "testcase", classname=classname, name=to_xml_text(_case_name(item)), time="0.000")
        details = "\n".join(f"{label}: {text}" for label, text in item_details(item))
        if item.blocks:
            kind = "failure" if item.code in FAILURE_CODES else "error"
            message = to_xml_text(one_line(f"{item.code}: {item.sentence}"))
            ET.SubElement(case, kind, message=message, type=item.code).text = to_xml_text(f"{message}\n{details}")
        else:
            ET.SubElement(case, "system-out").text = to_xml_text(f"{item.code}: {item.sentence}\n{details}")
    return _add_totals(suite)


def _case_name(item: Item) -> str:
    """Return the JUnit case name for one check of a release gate decision: its scenario, or else its result code."""
    return item_name(item) if item.scenario else item.code


def _add_totals(suite: ET.Element) -> ET.Element:
    """Set the test, failure and error counts on a JUnit suite, and return the suite."""
    suite.set("tests", str(len(suite)))
    suite.set("failures", str(sum(case.find("failure") is not None for case in suite)))
    suite.set("errors", str(sum(case.find("error") is not None for case in suite)))
    suite.set("time", "0.000")
    return suite
