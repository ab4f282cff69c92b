# What the scenarios need to know about Patroni, wherever it runs.
# An environment that extends this file defines the members and their ports `sql` and `rest`.
version: 1
abstract: true

ready:
  http: {url: "http://${member.host}:${member.port.rest}/health"}
  within: 90s

roles:
  primary: {http: {url: "http://${member.host}:${member.port.rest}/primary"}}

named_levers:
  switchover: # https://patroni.readthedocs.io/en/latest/rest_api.html
    do: [curl, -sSf, -XPOST, "http://${member.host}:${member.port.rest}/switchover", -d, '{"leader": "${member.name}"}']
    check: {http: {url: "http://${member.host}:${member.port.rest}/replica"}}
    within: 60s
    simulated: new-leader

metrics:
  url: http://${member.host}:${member.port.rest}/metrics
  every: 2s # also the timeout: while PostgreSQL is down, Patroni retries its query after one second
  page_age: 0s  # the exporter has no cache
  names: [patroni_primary, patroni_replica, patroni_postgres_running, patroni_postgres_timeline]
