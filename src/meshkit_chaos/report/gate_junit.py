"""A gate decision as JUnit XML, with a suite per requirement, a case per scenario, and a case for the decision.

A blocking item is a ``<failure>`` if there is evidence against it, and an ``<error>`` if evidence is missing. Nothing is ever
``<skipped>``. Items in shadow mode have no case, and appear in the text of the decision's case.

One decision covers all clusters and environments that the policy requires. Classnames include a cluster only if the subject
states one.
"""

from __future__ import annotations

from typing import Final
from xml.etree import ElementTree as ET

from meshkit_chaos.gate.decision import EVIDENCE, Decision, Item
from meshkit_chaos.report.escape import one_line
from meshkit_chaos.report.gate_text import decision_text
from meshkit_chaos.report.gate_words import headline, name, story
from meshkit_chaos.report.junit import legal, qualified

_POLICY: Final = "policy"


def decision_junit(decision: Decision) -> bytes:
    """Render a gate decision as UTF-8 JUnit XML with a final newline."""
    root = ET.Element("testsuites", name="meshkit-chaos gate")
    cluster = decision.subject.get("cluster", "")
    root.append(_whole(decision, cluster=cluster))
    blocking = [item for item in decision.items if item.mode == "blocking"]
    for requirement in dict.fromkeys(item.requirement for item in blocking):
        root.append(_suite(requirement, [item for item in blocking if item.requirement == requirement], cluster=cluster))
    for count in ("tests", "failures", "errors"):
        root.set(count, str(sum(int(suite.get(count, "0")) for suite in root)))
    ET.indent(root)
    document: bytes = ET.tostring(root, encoding="utf-8", xml_declaration=True)
    return document + b"\n"


def _whole(decision: Decision, *, cluster: str) -> ET.Element:
    """Build the JUnit suite whose single test case is the overall gate decision."""
    suite = ET.Element("testsuite", name="gate")
    case = ET.SubElement(suite, "testcase", classname=qualified("gate", cluster=cluster), name="decision", time="0.000")
    if not decision.open:
        kind = "failure" if any(item.blocks and item.code in EVIDENCE for item in decision.items) else "error"
        problem = ET.SubElement(case, kind, message=legal(headline(decision)), type="blocked")
        problem.text = legal(headline(decision))
    ET.SubElement(case, "system-out").text = legal(decision_text(decision))
    return _counted(suite)


def _suite(requirement: str, items: list[Item], *, cluster: str) -> ET.Element:
    """Build the JUnit suite for one gate requirement, with a test case for each of its items."""
    suite = ET.Element("testsuite", name=legal(f"gate {requirement or _POLICY}"))
    classname = qualified(f"gate.{requirement or _POLICY}", cluster=cluster)
    for item in items:
        case = ET.SubElement(suite, "testcase", classname=classname, name=legal(_name(item)), time="0.000")
        details = "\n".join(f"{label}: {text}" for label, text in story(item))
        if item.blocks:
            kind = "failure" if item.code in EVIDENCE else "error"
            message = legal(one_line(f"{item.code}: {item.sentence}"))
            ET.SubElement(case, kind, message=message, type=item.code).text = legal(f"{message}\n{details}")
        else:
            ET.SubElement(case, "system-out").text = legal(f"{item.code}: {item.sentence}\n{details}")
    return _counted(suite)


def _name(item: Item) -> str:
    """Return the JUnit case name for a gate item: its scenario, or else its code."""
    return name(item) if item.scenario else item.code


def _counted(suite: ET.Element) -> ET.Element:
    """Set the test, failure and error counts on a JUnit suite, and return the suite."""
    suite.set("tests", str(len(suite)))
    suite.set("failures", str(sum(case.find("failure") is not None for case in suite)))
    suite.set("errors", str(sum(case.find("error") is not None for case in suite)))
    suite.set("time", "0.000")
    return suite
