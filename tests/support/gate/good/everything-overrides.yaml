version: 1
overrides:
  - id: slow-leader
    subject: {commit: 9fceb02d, version: 1.4.2}
    scenario: leader-killed
    objective: converge-one-leader
    accept: {within: 9s}
    reason: "the lease is slower on two cores; fixed in 1.4.3"
    ticket: MESH-123
    author: ann
    approver: bo
    created: "2026-11-24"
    expires: "2026-12-01T18:00:00Z"
    proof: {review: "https://forge.example/mesh/pull/7"}
  - id: again
    subject: {digest: aaaa}
    scenario: leader-killed
    objective: converge-one-leader
    accept: {failing_runs: 1}
    reason: again
    ticket: MESH-124
    author: ann
    approver: bo
    created: "2026-11-24"
    expires: "2026-12-01"
    proof: {environment: "production, run 4711"}
  - id: and-again
    subject: {digest: bbbb}
    scenario: leader-killed
    objective: converge-one-leader
    accept: {failing_runs: 1}
    reason: and again
    ticket: MESH-124
    author: ann
    approver: bo
    second_approver: cy
    created: "2026-11-24"
    expires: "2026-12-01"
    proof:
      signature: |
        -----BEGIN SSH SIGNATURE-----
        -----END SSH SIGNATURE-----
