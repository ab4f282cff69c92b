"""A claim whose token rises with every answer must not hide two holders behind a pass."""

import json

import pytest

from meshkit_chaos.cli.app import run


@pytest.mark.parametrize(
    ("claims", "code"),
    [
        ("Ab Ab AB AB AB aB aB", 2),
        ("Ab AB BA AB BA Ba", 2),
        ("ABC ABC", 2),
        ("Ab Ab Ab aB aB aB", 0),
        ("Ab aB Ab aB Ab aB Ab aB", 0),
        ("Ab AB Ab Ab", 0),
    ],
    ids=["split", "split-in-any-order", "three-holders", "handover", "many-handovers", "there-and-back"],
)
def test_members_that_keep_claiming_together_give_no_pass(tmp_path, claims, code):
    """Each letter is a member's claim, and a capital one succeeds."""
    events = []
    for token, letter in enumerate(claims.replace(" ", "")):
        invocation = {"process": ord(letter.lower()), "type": "invoke", "f": "claim", "value": None}
        events += [invocation, invocation | ({"type": "ok", "value": token} if letter.isupper() else {"type": "fail"})]
    (file := tmp_path / "claims.jsonl").write_text("".join(f"{json.dumps(event)}\n" for event in events))
    assert run(["check-history", str(file), "--model", "lock"]) == code
