# One Redis server that stores a login session. Keys expire by the server's own clock, which faults can change.
version: 1
name: redis-keys
kind: process
class: redis-1-loopback
clock: wall                           # give the member its own wall clock, but keep the machine's monotonic clock
accept_risks: [unseen-drift]          # keys expire by the wall clock, so only its drift matters

vars:
  redis: redis-server                 # override with --var redis=/path/to/redis-server

ports: [main]
members: [redis-1]
command: ["${var.redis}", --bind, "${member.host}", --port, "${member.port.main}", --save, ""]
env:                                  # Redis's default allocator, jemalloc, hangs at start-up under libfaketime
  LD_PRELOAD: libc_malloc_debug.so.0
ready:
  tcp: {address: "${member.host}:${member.port.main}", send: "PING\r\n", expect: +PONG}
  within: 10s
