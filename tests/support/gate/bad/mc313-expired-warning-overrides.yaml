version: 1
overrides:
  - {id: a, subject: {commit: abc}, scenario: "x", objective: "y", accept: {within: 9s}, reason: r, ticket: t,
     author: ann, approver: bo, created: "2026-11-24", expires: "2026-11-25"}
