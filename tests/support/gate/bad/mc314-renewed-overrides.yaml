version: 1
overrides:
  - {id: a, subject: {commit: abca}, scenario: "x", objective: "y", accept: {within: 9s}, reason: r, ticket: t,
     author: ann, approver: bo, created: "2026-11-24", expires: "2026-12-01"}
  - {id: b, subject: {commit: abcb}, scenario: "x", objective: "y", accept: {within: 9s}, reason: r, ticket: t,
     author: ann, approver: bo, created: "2026-11-24", expires: "2026-12-01"}
  - {id: c, subject: {commit: abcc}, scenario: "x", objective: "y", accept: {within: 9s}, reason: r, ticket: t,
     author: ann, approver: bo, created: "2026-11-24", expires: "2026-12-01"}
