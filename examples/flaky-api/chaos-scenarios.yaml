version: 1
environment: shop.yaml
workloads:
  prices:
    model: requests
    rate: 50
    http: {url: "http://${member.host}:${member.port.http}/", path: price, equals: 42}
  pages:
    model: requests
    rate: 20
    timeout: 3s
    http: {url: "http://${member.host}:${member.port.http}/"}
indicators:
  up: {probe: {tcp: {address: "${member.host}:${member.port.http}"}}}
defaults:
  steady_state: {for: 2s, indicators: [up]}
scenarios:
  - id: occasional-errors
    title: The shop shows prices while a fifth of the API calls fail
    steps:
      - {fault: request-error, target: {dependency: api}, with: {status: 503, share: 20%}, hold: 6s}
    objectives:
      - {serve: prices, during: hold, latency: 300ms, percentile: 99}

  - id: hanging-api
    title: The shop responds while the API hangs
    steps:
      - {fault: connection-hang, target: {dependency: api}, hold: 6s}
    objectives:
      - {serve: pages, during: hold, latency: 2s, percentile: 95}

  - id: constant-errors
    title: The shop does not flood an API that keeps failing
    steps:
      - {fault: request-error, target: {dependency: api}, with: {status: 503}, hold: 4s}
    objectives:
      - {amplification: api, at_most: 8}
      - {serve: pages, informational: true}
