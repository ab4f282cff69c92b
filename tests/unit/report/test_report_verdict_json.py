"""Tests for verdict.json and its schema."""

import json

import jsonschema
from hypothesis import given, settings

from meshkit_chaos.report.verdict_json import encode_verdict, verdict_schema, verdict_schema_json
from meshkit_chaos.slo.json_codec import decode
from meshkit_chaos.verdict.model import InvocationVerdict, Verdict
from tests.support.golden_files import check_golden
from tests.support.paths import ROOT, SUPPORT
from tests.support.report import report_builder as build
from tests.support.report.report_strategies import invocations
from tests.support.thoroughness import examples

REFERENCE = ROOT / "docs/reference"


def test_the_published_schema_is_current() -> None:
    """The schema in the documentation matches the code. ``make golden`` regenerates it."""
    check_golden(REFERENCE / "verdict.schema.json", verdict_schema_json())


def test_the_schema_is_itself_valid() -> None:
    """A validator of the stated draft accepts the schema."""
    jsonschema.Draft202012Validator.check_schema(verdict_schema())


def test_both_documents_are_written_as_in_the_golden_files() -> None:
    """The verdicts of a run and of an invocation match their golden files byte for byte."""
    report = build.mixed_invocation()
    check_golden(SUPPORT / "report/golden/verdict.json", encode_verdict(report.invocation))
    check_golden(SUPPORT / "report/golden/run.verdict.json", encode_verdict(report.runs[1].verdict))


def test_schema_rejects_another_schema_version() -> None:
    """The schema fixes the version number, so a verdict of another version is invalid."""
    document = {**json.loads(encode_verdict(build.passing_run().verdict)), "schema": 2}
    assert not jsonschema.Draft202012Validator(verdict_schema()).is_valid(document)


def test_documents_read_back_equal() -> None:
    """An encoded verdict decodes to an equal value."""
    report = build.mixed_invocation()
    assert decode(encode_verdict(report.invocation), InvocationVerdict) == report.invocation
    assert decode(encode_verdict(report.runs[0].verdict), Verdict) == report.runs[0].verdict


@settings(deadline=None, max_examples=examples(80))
@given(invocations())
def test_every_document_keeps_to_the_schema(invocation: InvocationVerdict) -> None:
    """Any verdict encodes deterministically to UTF-8 JSON that the schema accepts."""
    validator = jsonschema.Draft202012Validator(verdict_schema())
    documents: tuple[Verdict | InvocationVerdict, ...] = (invocation, *invocation.runs)
    for value in documents:
        document = encode_verdict(value)
        validator.validate(json.loads(document))
        assert document == encode_verdict(value)
