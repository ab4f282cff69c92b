"""Tests for paths into JSON responses, as used by HTTP checks and membership lists."""

import pytest

from meshkit_chaos.slo.json_path import ABSENT, dotted_key_hint, value_at

DOCUMENT = {
    "checks": {"store.primary": {"status": "ok"}, "store": {"spare": None}},
    "10.0.0.1:2380": [{"app.kubernetes.io/name": "etcd"}],
    "a": {"b": "nested"},
    "a.b": "flat",
    "raw[0]": "brackets",
    "raw": ["list"],
    "back\\": {"slash": "old"},
    'say "hi".': "quotes",
    "": {"": "empty"},
}


@pytest.mark.parametrize(
    ("path", "value"),
    [
        ('checks["store.primary"].status', "ok"),
        ("checks['store.primary']['status']", "ok"),
        ('checks."store.primary".status', "ok"),
        ('checks.["store.primary"].status', "ok"),
        (r"checks.store\.primary.status", "ok"),
        ('["10.0.0.1:2380"][0]["app.kubernetes.io/name"]', "etcd"),
        (r'"10.0.0.1:2380".0.app\.kubernetes\.io/name', "etcd"),
        ('"a.b"', "flat"),
        (r'"say \"hi\"."', "quotes"),
        ('checks["store"].spare', None),
        # A path that found a value by splitting at every dot still finds that value.
        ("a.b", "nested"),
        ("raw[0]", "brackets"),
        ("raw.0", "list"),
        ("back\\.slash", "old"),
        (".", "empty"),
        ("checks.store.primary.status", ABSENT),
        ('checks["store.primary', ABSENT),
        ('checks["store.primary"]status', ABSENT),
        ("raw.1", ABSENT),
        pytest.param("raw." + "9" * 5000, ABSENT, id="huge index"),
    ],
)
def test_a_path_finds_its_value(path: str, value: object) -> None:
    """Each usual spelling reaches a key that contains a dot."""
    assert value_at(DOCUMENT, path) == value


@pytest.mark.parametrize(
    ("path", "value"), [("checks.store.primary.status", "ok"), ("10.0.0.1:2380.0.app.kubernetes.io/name", "etcd")]
)
def test_the_hint_for_a_key_with_a_dot_works(path: str, value: str) -> None:
    """The suggested path finds the value, and a path that is simply wrong gets no suggestion."""
    assert value_at(DOCUMENT, dotted_key_hint(DOCUMENT, path).split()[-1].removesuffix(")")) == value
    assert not dotted_key_hint(DOCUMENT, f"{path}.more")
