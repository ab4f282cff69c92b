"""Tests for ``rule``, which explains lint rules."""

import pytest

from meshkit_chaos.scenario.yaml.rules import RULES
from tests.support.run.in_process_cli import command


@pytest.mark.parametrize("name", RULES)
def test_every_rule_is_explained(name: str) -> None:
    """A rule is printed with its reason and both examples."""
    ended = command("rule", name)
    rule = RULES[name]
    assert ended.code == 0
    assert ended.out.startswith(f"{rule.id} {rule.name} ({rule.severity})")
    assert rule.reason.split()[-1] in ended.out
    assert all(line.strip() in ended.out for line in (*rule.bad.splitlines(), *rule.good.splitlines()))


def test_without_a_rule_all_are_listed() -> None:
    """Without an argument, the command prints one line per rule."""
    assert command("rule").out.count("\n") == len(RULES)
    assert [rule["id"] for rule in command("rule", "--format", "json").data] == list(RULES)


def test_rule_is_found_by_id_or_name() -> None:
    """A rule can be looked up by its id, in any case, or by its name."""
    assert command("rule", "mc105").out == command("rule", "cannot-fail").out
    assert command("rule", "MC105", "--format", "json").data["name"] == "cannot-fail"


@pytest.mark.parametrize(("written", "near"), [("MC1055", "MC105"), ("cannot-fial", "cannot-fail"), ("xyz", "lists all")])
def test_unknown_rule_exits_with_4_and_a_suggestion(written: str, near: str) -> None:
    """A misspelt rule is rejected, and the closest one is suggested."""
    ended = command("rule", written)
    assert ended.code == 4
    assert near in ended.err
