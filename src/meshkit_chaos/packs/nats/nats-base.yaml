# What the scenarios need to know about NATS, wherever it runs.
# An environment that extends this file defines the members and their ports `client` and `monitor`.
version: 1
abstract: true

vars:
  login: ""                           # more fields of CONNECT, such as ',"user":"app","pass":"${secret.NATS_PASSWORD}"'

ready:
  http: {url: "http://${member.host}:${member.port.monitor}/healthz", path: status, equals: ok}
  within: 30s

roles:
  leader:                             # the cluster's metadata leader, which places streams on servers
    http:
      url: http://${member.host}:${member.port.monitor}/varz
      path: jetstream.meta.leader
      equals_path: server_name
  stream-leader:                      # the leader of the stream that the scenarios write to
    http:
      url: http://${member.host}:${member.port.monitor}/subsz?subs=true&test=chaos.probe
      path: subscriptions_list.0.subject
      equals: chaos.*                 # only a stream's leader subscribes to the stream's subjects
