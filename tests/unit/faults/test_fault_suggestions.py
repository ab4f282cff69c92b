"""Tests that misspelt fault names and parameter values get suggestions, and that every suggestion is valid."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from meshkit_chaos.faults import CATALOGUE, ParameterValue, meant, nearest

PARAMETERS = [one for fault in CATALOGUE.values() for one in fault.parameters]


@pytest.mark.parametrize(
    ("kind", "name", "written", "proposed"),
    [
        ("disk-full", "left", 0.0, "0b"),
        ("memory-pressure", "left", "4MB", "4mb"),
        ("memory-pressure", "left", "4Mi", "4mb"),
        ("memory-pressure", "left", 64.0, "64mb"),
        ("io-pressure", "rate", "1 MiB/s", "1mb"),
        ("bandwidth", "rate", "10Mbps", "10mbit"),
        ("bandwidth", "rate", "10mb", ""),
        ("clock-jump", "by", "1 hour", "1h"),
        ("clock-jump", "by", "5 mins", "5m"),
        ("clock-jump", "by", 30.0, "30s"),
        ("clock-jump", "by", "-1h", ""),
        ("clock-jump", "direction", "backward", "back"),
        ("clock-skew", "drift", "500ppm", "0.05%"),
        ("cpu-pressure", "share", 0.02, "2%"),
        ("cpu-pressure", "share", 2.0, "2%"),
        ("certificate-expired", "restart", "yes", "true"),
    ],
)
def test_intended_value_is_suggested(kind: str, name: str, written: ParameterValue, proposed: str) -> None:
    """The suggestion uses the parameter's own unit. There is none if a sign or unit is ambiguous."""
    parameter = next(one for one in CATALOGUE[kind].parameters if one.name == name)
    assert parameter.reason_against(written) is not None
    assert meant(parameter, written) == proposed


@given(st.sampled_from(PARAMETERS), st.one_of(st.floats(0, 1e6), st.booleans(), st.from_regex(r"[0-9]{1,4} ?[a-zA-Z%/]{0,5}")))
def test_suggested_value_is_always_valid(parameter: object, written: ParameterValue) -> None:
    """Following a suggestion always gives a value that the parameter accepts."""
    one = next(known for known in PARAMETERS if known is parameter)
    proposal = meant(one, written)
    value = proposal == "true" if one.type == "flag" and proposal else proposal
    assert not proposal or one.reason_against(value) is None


@pytest.mark.parametrize(
    ("written", "kind"),
    [
        ("cpu", "cpu-pressure"),
        ("expired-certificate", "certificate-expired"),
        ("disk_fill", "disk-full"),
        ("network-partition", "partition"),
        ("kil", "kill"),
        ("xyzzy", None),
    ],
)
def test_fault_is_suggested_from_a_word_of_its_name(written: str, kind: str | None) -> None:
    """The words may come in any order, and there is no suggestion if no name is similar."""
    assert nearest(written) == kind
