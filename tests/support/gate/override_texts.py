"""The YAML of overrides for the build in ``gate_builders``."""

ENTRY = """
  - id: {id}
    subject: {{commit: {commit}}}
    scenario: leader-killed
    objective: converge-one-leader
    accept: {{within: 9s}}
    reason: slow
    ticket: M-1
    author: {author}
    approver: {approver}
    created: {created}
    expires: {expires}
"""


def override_entry(**changes: str) -> str:
    usual = {
        "id": "slow", "commit": "c0ffee", "author": "ann", "approver": "bo", "created": "2026-11-24", "expires": "2026-12-01",
    }  # fmt: skip
    return ENTRY.format(**{**usual, **changes})


def overrides_yaml(*entries: str) -> str:
    return "version: 1\noverrides:" + "".join(entries)


OVERRIDE_TEMPLATE = """version: 1
overrides:
  - {id: a, subject: {commit: c0ffee}, scenario: leader-killed, objective: converge-one-leader, accept: %s, reason: r,
     ticket: t, author: ann, approver: bo, created: "2026-11-24", expires: "2026-12-01"}
"""
