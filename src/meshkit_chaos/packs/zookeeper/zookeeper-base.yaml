# What the scenarios need to know about ZooKeeper, wherever it runs.
# An environment that extends this file defines the members and their port `client`.
version: 1
abstract: true

vars:
  # A request in ZooKeeper's binary protocol: open a session, create an ephemeral node, and close the session.
  session: '\x00\x00\x00\x2c\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x0f\xa0\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x10\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00'
  node: '\x00\x00\x00\x35\x00\x00\x00\x01\x00\x00\x00\x01\x00\x00\x00\x06/chaos\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00\x1f\x00\x00\x00\x05world\x00\x00\x00\x06anyone\x00\x00\x00\x03'
  end: '\x00\x00\x00\x08\x00\x00\x00\x02\xff\xff\xff\xf5'

ready:
  tcp: {address: "${member.host}:${member.port.client}", send: "srvr\n", expect: "Mode: "}
  within: 60s

roles:
  leader:
    tcp: {address: "${member.host}:${member.port.client}", send: "srvr\n", expect: "Mode: leader"}
  follower:
    tcp: {address: "${member.host}:${member.port.client}", send: "srvr\n", expect: "Mode: follower"}
