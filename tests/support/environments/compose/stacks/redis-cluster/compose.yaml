# Six nodes with a password and a health check. compose.override.yaml adds the job that forms the cluster.
x-node: &node
  image: local/redis
  environment: {REDIS_PASSWORD: correct-horse}
  command:
    - sh
    - -c
    - >-
      exec redis-server --port 7000 --cluster-enabled yes --cluster-node-timeout 3000 --appendonly yes
      --repl-diskless-sync-delay 0 --requirepass $$REDIS_PASSWORD --masterauth $$REDIS_PASSWORD
      --cluster-replica-no-failover ${NO_FAILOVER:-no}
  healthcheck:
    test: redis-cli -p 7000 -a $$REDIS_PASSWORD ping | grep PONG
    interval: 5s

services:
  cache_0: *node
  cache_1: *node
  cache_2: *node
  cache_3: *node
  cache_4: *node
  cache_5: *node
