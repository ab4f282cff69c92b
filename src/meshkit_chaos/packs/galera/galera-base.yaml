# What the scenarios need to know about Galera, wherever it runs.
# An environment that extends this file defines the members and their port `sql`.
version: 1
abstract: true

vars:
  # a MariaDB protocol message that logs in as root without a password
  login: '\x3c\x00\x00\x01\x01\x82\x08\x00\x00\x00\x00\x01!\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00root\x00\x00mysql_native_password\x00'

joined:
  servers: {item: "${member.host} ${member.port.sql}", separator: " "}
  rows: {item: "('${member.name}', NOW(6))"}

ready:
  tcp: &synced
    address: ${member.host}:${member.port.sql}
    binary: true
    send: '${var.login}\x2d\x00\x00\x00\x03SHOW STATUS LIKE "wsrep_local_state_comment"\x01\x00\x00\x00\x01'
    expect: Synced
  within: 3m

roles:
  synced: {tcp: *synced}

clients:
  - name: table # creates the table that the probes write to, with one row per server
    once: true
    command:
      - sh
      - -c
      - set -- ${joined.servers}; exec mariadb --no-defaults --host="$1" --port="$2" --user=root --execute "$0"
      - |
        CREATE DATABASE chaos;
        CREATE TABLE chaos.beats (server VARCHAR(64) PRIMARY KEY, at TIMESTAMP(6));
        INSERT INTO chaos.beats VALUES ${joined.rows}
