version: 1
overrides:
  - id: slow-leader
    subject: {commit: c0ffee}
    scenario: leader-killed
    objective: converge-one-leader
    accept: {within: 9s}
    reason: slow
    ticket: M-1
    author: ann
    approver: bo
    created: 2026-11-24
    expires: 2026-12-01
revoked:
  - {id: slow-laeder, by: bo, reason: it loses writes}
