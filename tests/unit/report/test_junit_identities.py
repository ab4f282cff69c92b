"""Tests that JUnit cases from different environments do not replace each other. CI identifies a case by classname and name."""

from xml.etree import ElementTree as ET

import pytest
from msgspec import structs

from meshkit_chaos.environments.binaries.build_report import BuildReport
from meshkit_chaos.gate.model import Decision, Item
from meshkit_chaos.gate.output.data import decision_junit
from meshkit_chaos.report.binaries import build_junit
from meshkit_chaos.report.junit import junit_xml
from meshkit_chaos.verdict.model import InvocationVerdict
from tests.support.report import report_builder as build


def extract_case_ids(document: bytes) -> set[tuple[str, str]]:
    return {(case.attrib["classname"], case.attrib["name"]) for case in ET.fromstring(document).iter("testcase")}


def render_junit_for(invocation: InvocationVerdict, environment: str = "lab", **subject: str) -> bytes:
    runs = tuple(structs.replace(run, environment_class=environment, subject=subject) for run in invocation.runs)
    return junit_xml(structs.replace(invocation, runs=runs, subject=subject))


@pytest.mark.parametrize(
    "invocation",
    [build.mixed_invocation().invocation, structs.replace(build.passing_invocation().invocation, environment="dirty")],
    ids=["with-a-scenario-that-never-ran", "with-a-case-for-the-invocation"],
)
@pytest.mark.parametrize(
    ("one", "other"),
    [
        ({"cluster": "eu-1"}, {"cluster": "us-1"}),
        ({"cluster": "eu-1"}, {}),
        ({"environment": "lab"}, {"environment": "staging"}),
        ({"environment": "lab-1f0c22ab"}, {"environment": "lab-77d0e5c3"}),
        ({"environment": "a", "cluster": "b"}, {"environment": "b", "cluster": "a"}),
        ({"environment": "a"}, {"environment": "", "cluster": "a"}),
        ({"cluster": "<eu&1>"}, {"cluster": '"eu\x00"'}),
    ],
    ids=str,
)
def test_two_places_share_no_case(invocation: InvocationVerdict, one: dict[str, str], other: dict[str, str]) -> None:
    """Only the classnames differ, so programs that read suite and case names keep working."""
    documents = [render_junit_for(invocation, **place) for place in (one, other)]
    assert extract_case_ids(documents[0]).isdisjoint(extract_case_ids(documents[1]))
    first, second = ([node.get("name") for node in ET.fromstring(document).iter()] for document in documents)
    assert first == second


def test_the_build_is_not_part_of_the_identity() -> None:
    """A CI can follow a case from one commit and branch to the next."""
    invocation = build.passing_invocation().invocation
    before = extract_case_ids(render_junit_for(invocation, cluster="eu-1", commit="aaaaaaa", branch="main"))
    assert before == extract_case_ids(render_junit_for(invocation, cluster="eu-1", commit="bbbbbbb", branch="next"))
    assert ("leader-killed [lab, cluster=eu-1]", "objective: leader-returns") in before


def test_an_invocation_without_runs_names_its_cluster() -> None:
    """The environment class is unknown without a run, but the subject still states the cluster."""
    empty = structs.replace(build.passing_invocation().invocation, scenarios=(), runs=())
    assert extract_case_ids(render_junit_for(empty, cluster="eu-1")) == {("invocation [cluster=eu-1]", "nothing was judged")}


def test_a_gate_decision_names_a_cluster_only_if_its_subject_does() -> None:
    """The usual decision, which covers all clusters, has plain classnames."""
    item = Item(requirement="leadership", scenario="leader-killed", mode="blocking", code="failed", sentence="it failed")

    def decision_case_ids(**subject: str) -> set[tuple[str, str]]:
        policy = {"match": "commit", "policy": "gate.yaml", "policy_digest": "", "digests": {}}
        decision = Decision(open=False, exit_code=1, sentence="blocked", at=0, subject=subject, items=(item,), **policy)
        return extract_case_ids(decision_junit(decision))

    assert decision_case_ids(commit="aaaaaaa") == {("gate", "decision"), ("gate.leadership", "leader-killed")}
    assert decision_case_ids(cluster="eu-1").isdisjoint(decision_case_ids(cluster="us-1"))


def test_native_builds_of_two_environments_share_no_case() -> None:
    """The classname includes the environment's name."""
    report = BuildReport(environment="lab", environment_digest="", platform="linux-x86_64", tool="", ok=False, binaries=())
    other = structs.replace(report, environment="staging")
    assert extract_case_ids(build_junit(report)).isdisjoint(extract_case_ids(build_junit(other)))
