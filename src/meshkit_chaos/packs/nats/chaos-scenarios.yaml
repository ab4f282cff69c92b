# Server failures in a NATS JetStream cluster. Based on https://docs.nats.io/jetstream/clustering
#   meshkit-chaos run --tag smoke
#   meshkit-chaos run
# NATS has no built-in Prometheus metrics, so every indicator uses a probe.
version: 1
environment: nats.yaml

defaults:
  owner: mesh-team
  severity: high
  modules: [jetstream]
  steady_state: {for: 2s, within: 30s, indicators: [one-leader, writes]}
  spread: 2s # vary the injection time, so that runs hit different points between two heartbeats
  rollback: {within: 30s}
  invariants:
    - {always: one-at-most, tolerate: 2s} # a leader that resumes steps down when it hears of its successor
    - {consistent: messages}

indicators:
  one-leader:
    probe:
      http:
        url: http://${member.host}:${member.port.monitor}/varz
        path: jetstream.meta.leader
        equals_path: server_name
      timeout: 500ms
    promql: sum(probe_success{probe="one-leader"})
    good: "== 1"
    description: exactly one server says that it leads the cluster
  writes:
    probe:
      writes: true
      tcp:
        address: ${member.host}:${member.port.client}
        send: "CONNECT {\"verbose\":false${var.login}}\r\nSUB _INBOX.${member.name} 1\r\nPUB chaos.probe _INBOX.${member.name} 4\r\nping\r\n"
        expect: '{"stream":'           # an error also has "stream" and "seq", but starts with "error"
      every: 250ms
      need: any
    description: a message sent to some server is stored on a majority of them, and acknowledged
  all-healthy:
    probe:
      http: {url: "http://${member.host}:${member.port.monitor}/healthz", path: status, equals: ok}
      timeout: 500ms
      need: all
    description: every server has caught up with all that it stores
  one-at-most:
    promql: sum(probe_success{probe="one-leader"})
    good: "<= 1"
    good_when_down: true
    description: no two servers say that they lead the cluster

workloads:
  messages:                           # each message has its own subject, and the stream's leader lists them at the end
    model: set
    clients: 2
    every: 100ms
    operations:
      add:                            # with a shared reply subject, a late acknowledgement would count for the next message
        tcp:
          address: ${member.host}:${member.port.client}
          send: "CONNECT {\"verbose\":false${var.login}}\r\nSUB ack.${key}_${value} ${value}\r\nUNSUB ${value} 1\r\n\
            PUB chaos.${key}_${value} ack.${key}_${value} 0\r\n\r\n"
          expect: '{"stream":'
          until: '"seq":'
      read:
        tcp:
          address: ${member.host}:${member.port.client}
          send: "CONNECT {\"verbose\":false${var.login}}\r\nSUB ${client} 1\r\n\
            PUB $JS.API.STREAM.INFO.CHAOS ${client} 29\r\n{\"subjects_filter\":\"chaos.*\"}\r\n"
          expect: '"subjects":{'
          until: '"cluster":{'
        value: {pattern: '${key}_([0-9]+)":'}

scenarios:
  - id: leader-killed
    title: When the leader of the cluster crashes, another one leads within twelve seconds
    description: >-
      The others wait four to nine seconds before they stand for election, and no setting changes that. Until then no stream can be
      made or moved; those that are there go on, if they are led elsewhere.
    prerequisites: &stream
      - name: stream                   # the first request creates the stream, and later requests find it
        check:
          writes: true
          tcp:
            address: ${member.host}:${member.port.client}
            send: "CONNECT {\"verbose\":false${var.login}}\r\nSUB _INBOX.make 1\r\nPUB $JS.API.STREAM.CREATE.CHAOS _INBOX.make 73\r\n\
              {\"name\":\"CHAOS\",\"subjects\":[\"chaos.*\"],\"num_replicas\":3,\"max_msgs\":90000}\r\n"
            expect: '"num_replicas":3'
        within: 20s
    steps:
      - {fault: kill, id: crash, target: {role: leader}, hold: 14s}
    objectives:
      - {converge: one-leader, within: 12s}
      - {recover: writes, within: 3s, disturbance: optional}

  - id: stream-leader-stopped
    title: When the server that leads a stream is asked to end, writes pause for two seconds at most
    description: >-
      Look at whether SIGTERM, or SIGUSR2 for lame duck mode, reaches the server: it then hands on what it leads before it ends.
    tags: [smoke]
    prerequisites: *stream
    steps:
      - {fault: stop, id: deployment, target: {role: stream-leader}, hold: 6s}
    objectives:
      - {stay: writes, during: hold, tolerate: 2s}

  - id: stream-leader-frozen
    title: When the leader of a stream freezes, writes are taken again within fifteen seconds
    description: >-
      As after a crash, four to nine seconds. Look at the clients besides: one that is connected to the frozen server notices by
      ping_interval (2 minutes) and ping_max (2), both of the server and of the client.
    prerequisites: *stream
    steps:
      - {fault: pause, id: freeze, target: {role: stream-leader}, hold: 18s}
    objectives:
      - {converge: writes, within: 15s}
      - {recover: one-leader, within: 15s, disturbance: optional}

  - id: follower-killed
    title: When a server crashes that does not lead the stream, no write fails for more than a second
    description: "Look at num_replicas of the stream (1): with three, two servers are enough to store a message."
    prerequisites: *stream
    steps:
      - {fault: kill, id: crash, target: {not_role: stream-leader, count: 1}, hold: 6s}
    objectives:
      - {stay: writes, during: hold, tolerate: 1s}

  - id: upgrade
    title: While all servers are restarted in turn, writes never pause for more than two seconds
    description: >-
      Look at what your deployment waits for: /healthz says when a server has caught up. A server that ends before that takes the
      majority of some streams with it.
    prerequisites: *stream
    steps:
      - fault: rolling-restart
        id: upgrade
        target: {share: 100%}
        between: {until: all-healthy, timeout: 30s}
    objectives:
      - {stay: writes, during: inject, tolerate: 2s}
      # While clients write, a healthy follower briefly reports "not current" now and then, even without a fault.
      - {recover: all-healthy, within: 10s, disturbance: optional, flaps: allowed}
