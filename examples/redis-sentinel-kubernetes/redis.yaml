# Three Redis servers and three Sentinels, for any namespace. Their volumes use the cluster's default storage class.
apiVersion: v1
kind: Service
metadata: {name: redis}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # Sentinels must be able to resolve a server that is down
  selector: {app: redis}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: redis}
data: # each file is copied to the volume once, because Redis and Sentinel save their roles in it
  redis.conf: |
    dir /data
    protected-mode no
    appendonly yes
    save ""
    repl-diskless-sync-delay 0
    min-replicas-to-write 0
  sentinel.conf: |
    dir /data
    sentinel resolve-hostnames yes
    sentinel announce-hostnames yes
    sentinel monitor mesh redis-0.redis 6379 2
    sentinel down-after-milliseconds mesh 1000
    sentinel failover-timeout mesh 10000
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: redis}
spec:
  serviceName: redis
  replicas: 3
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: redis}
  template:
    metadata:
      labels: {app: redis}
    spec:
      containers:
        - name: redis
          image: redis:7.4
          command:
            - sh
            - -c
            - |
              if [ ! -f /data/redis.conf ]; then
                cat /config/redis.conf >/data/redis.conf
                [ "$HOSTNAME" = redis-0 ] || echo "replicaof redis-0.redis 6379" >>/data/redis.conf
              fi
              exec redis-server /data/redis.conf --replica-announce-ip "$HOSTNAME.redis"
          ports: [{name: redis, containerPort: 6379}]
          readinessProbe: {tcpSocket: {port: redis}, periodSeconds: 2}
          resources: {requests: {cpu: 10m, memory: 32Mi}}
          volumeMounts: [{name: data, mountPath: /data}, {name: config, mountPath: /config}]
      volumes: [{name: config, configMap: {name: redis}}]
  volumeClaimTemplates:
    - {metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: sentinel}
spec:
  replicas: 3
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: sentinel}
  template:
    metadata:
      labels: {app: sentinel}
    spec:
      containers:
        - name: sentinel
          image: redis:7.4
          command:
            - sh
            - -c
            - |
              if [ ! -f /data/sentinel.conf ]; then
                until redis-cli -h redis-0.redis ping; do sleep 1; done
                cat /config/sentinel.conf >/data/sentinel.conf
              fi
              exec redis-sentinel /data/sentinel.conf
          ports: [{name: sentinel, containerPort: 26379}]
          readinessProbe: {tcpSocket: {port: sentinel}, periodSeconds: 2}
          resources: {requests: {cpu: 10m, memory: 32Mi}}
          volumeMounts: [{name: data, mountPath: /data}, {name: config, mountPath: /config}]
      volumes: [{name: config, configMap: {name: redis}}]
  volumeClaimTemplates:
    - {metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
