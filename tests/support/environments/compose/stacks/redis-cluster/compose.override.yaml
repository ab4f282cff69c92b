services:
  join:
    image: local/redis
    environment: {REDISCLI_AUTH: correct-horse}
    command: >-
      redis-cli --cluster create cache_0:7000 cache_1:7000 cache_2:7000 cache_3:7000 cache_4:7000 cache_5:7000
      --cluster-replicas 1 --cluster-yes
    depends_on:
      cache_0: {condition: service_healthy}
      cache_1: {condition: service_healthy}
      cache_2: {condition: service_healthy}
      cache_3: {condition: service_healthy}
      cache_4: {condition: service_healthy}
      cache_5: {condition: service_healthy}
