version: 1
overrides:
  - {id: a, subject: {version: 1.4.2}, scenario: "leader-*", objective: "*", accept: {within: 9s}, reason: r, ticket: t,
     author: ann, approver: bo, created: "2026-11-24", expires: "2027-11-24"}
