version: 1
overrides:
  - {id: a, subject: {commit: 1234567}, scenario: x, objective: y, accept: {}, reason: r,
     author: ann, approver: bo, created: 2026-11-24, expires: tomorrow, proof: {}}
