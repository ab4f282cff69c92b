"""Drafts of overrides, for tests that write the overrides file."""

from typing import Any


def make_entry(number: int) -> dict[str, Any]:
    return {
        "id": f"accepted-{number}",
        "subject": {"commit": "9fceb02d"},
        "scenario": f"scenario-{number}",
        "objective": "converge-one-leader",
        "accept": {"within": "9s"},
        "reason": "slower lease, fixed in 1.4.3",
        "ticket": "MESH-123",
        "author": "ann",
        "approver": "bo",
        "created": "2026-11-20T10:00:00Z",
        "expires": "2026-11-27T10:00:00Z",
        "proof": {"review": f"https://forge.example/{number}"},
    }
