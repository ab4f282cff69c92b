# Fixed addresses, mounted settings that Redis rewrites, replicas, two passwords, and a master that is named "sessions".
services:
  master:
    image: local/redis
    container_name: sessions-master
    command: redis-server /settings/redis.conf
    volumes: [./master:/settings]
    networks: {cache: {ipv4_address: 172.29.7.10}}
  replica:
    image: local/redis
    command: >-
      redis-server --replicaof 172.29.7.10 6379 --requirepass correct-horse --masterauth correct-horse
      --repl-diskless-sync-delay 0 --replica-priority ${PRIORITY:-100}
    deploy: {replicas: 2}
    depends_on: [master]
    networks: [cache]
  watcher:
    image: local/redis
    command: sh -c 'cp /sentinel.conf /tmp && exec redis-server /tmp/sentinel.conf --sentinel'
    volumes: [./sentinel.conf:/sentinel.conf:ro]
    deploy: {replicas: 3}
    depends_on: [replica]
    networks: [cache]

networks:
  cache:
    ipam: {config: [{subnet: 172.29.7.0/24, ip_range: 172.29.7.128/25}]}
