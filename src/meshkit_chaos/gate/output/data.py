"""A gate decision for other programs: as JSON, and as JUnit XML.

A blocking item is a ``<failure>`` if there is evidence against it, and an ``<error>`` if evidence is missing. Items in
shadow mode have no case, and appear in the text of the decision's case.

One decision covers all clusters and environments that the policy requires. Classnames include a cluster only if the subject
states one.
"""

from typing import Any, Final

from meshkit_chaos.base.escaping import one_line
from meshkit_chaos.gate.model import FAILURE_CODES, Decision, Item
from meshkit_chaos.gate.output.text import decision_text
from meshkit_chaos.gate.output.wording import format_headline, item_details, item_name
from meshkit_chaos.report.junit_writer import Case, CaseProblem, Suite, qualify_classname, render_junit
from meshkit_chaos.report.verdict_json import SCHEMA_VERSION, build_schema_components
from meshkit_chaos.slo.json_codec import encode_pretty


def decision_json(decision: Decision) -> bytes:
    return encode_pretty(decision)


def decision_schema() -> dict[str, Any]:
    """Return the JSON Schema (2020-12) of a gate decision."""
    refs, components = build_schema_components(Decision)
    return {
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "$id": f"urn:meshkit-chaos:decision:{SCHEMA_VERSION}",
        "title": "meshkit-chaos gate check --format json",
        "description": "Whether a build may be released, and why.",
        **refs[0],
        "$defs": components,
    }


def decision_schema_json() -> bytes:
    """Return the JSON Schema of a gate decision, as the file that is published with the documentation."""
    return encode_pretty(decision_schema())


_POLICY: Final = "policy"


def decision_junit(decision: Decision) -> bytes:
    """Render a gate decision as UTF-8 JUnit XML with a final newline."""
    cluster = decision.subject.get("cluster", "")
    suites = [Suite(name="gate", cases=[_decision_case(decision, qualify_classname("gate", cluster=cluster))])]
    blocking = [item for item in decision.items if item.mode == "blocking"]
    for requirement in dict.fromkeys(item.requirement for item in blocking):
        classname = qualify_classname(f"gate.{requirement or _POLICY}", cluster=cluster)
        cases = [_item_case(item, classname) for item in blocking if item.requirement == requirement]
        suites.append(Suite(name=f"gate {requirement or _POLICY}", cases=cases))
    return render_junit("meshkit-chaos gate", suites)


def _decision_case(decision: Decision, classname: str) -> Case:
    problem = None
    if not decision.open:
        failed = any(item.blocks and item.code in FAILURE_CODES for item in decision.items)
        headline = format_headline(decision)
        problem = CaseProblem(kind="failure" if failed else "error", type="blocked", message=headline, text=headline)
    return Case(classname=classname, name="decision", problem=problem, output=decision_text(decision))


def _item_case(item: Item, classname: str) -> Case:
    name = item_name(item) if item.scenario else item.code
    message = one_line(f"{item.code}: {item.sentence}")
    text = message + "\n" + "\n".join(f"{label}: {detail}" for label, detail in item_details(item))
    if not item.blocks:
        return Case(classname=classname, name=name, output=text)
    problem = CaseProblem(kind="failure" if item.code in FAILURE_CODES else "error", type=item.code, message=message, text=text)
    return Case(classname=classname, name=name, problem=problem)
