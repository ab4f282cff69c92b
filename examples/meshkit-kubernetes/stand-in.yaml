# Five stand-ins for MeshKit nodes and their lease store, for any namespace. README.md creates the ConfigMap with their code.
apiVersion: v1
kind: Service
metadata: {name: node}
spec: {clusterIP: None, publishNotReadyAddresses: true, selector: {app: node}}
---
apiVersion: v1
kind: Service
metadata: {name: leases}
spec:
  publishNotReadyAddresses: true # there is only one pod, so waiting for its readiness would only prolong an outage
  selector: {app: leases}
  ports: [{port: 7000}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: node}
spec:
  serviceName: node
  replicas: 5
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: node}
  template:
    metadata:
      labels: {app: node}
    spec:
      terminationGracePeriodSeconds: 10
      containers:
        - name: node
          image: python:3.15-slim
          command: [python3, /code/meshkit_stand_in.py]
          env:
            - {name: MESH_NODE, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: MESH_HOST, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: MESH_HTTP_HOST, value: 0.0.0.0} # a port-forward connects to the loopback address
            - {name: MESH_GOSSIP_PORT, value: "7946"}
            - {name: MESH_CONTROL_PORT, value: "8080"}
            - {name: MESH_METRICS_PORT, value: "9464"}
            - {name: MESH_SEEDS, value: "node-0.node:7946,node-1.node:7946,node-2.node:7946,node-3.node:7946,node-4.node:7946"}
            - {name: MESH_LEASES, value: "$(LEASES_SERVICE_HOST):7000"}
          ports: [{name: control, containerPort: 8080}, {name: metrics, containerPort: 9464}]
          readinessProbe: {httpGet: {path: /control/peers, port: control}, periodSeconds: 2}
          resources: {requests: {cpu: 50m, memory: 32Mi}}
          volumeMounts: [{name: code, mountPath: /code}]
      volumes: [{name: code, configMap: {name: stand-in}}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: leases}
spec:
  replicas: 1
  selector:
    matchLabels: {app: leases}
  template:
    metadata:
      labels: {app: leases}
    spec:
      terminationGracePeriodSeconds: 2
      containers:
        - name: leases
          image: python:3.15-slim
          command: [python3, /code/lease_store.py, 0.0.0.0, "7000", /data/leases.json]
          ports: [{name: main, containerPort: 7000}]
          readinessProbe: {httpGet: {path: /, port: main}, periodSeconds: 2}
          resources: {requests: {cpu: 50m, memory: 32Mi}}
          volumeMounts: [{name: code, mountPath: /code}, {name: data, mountPath: /data}]
      volumes: [{name: code, configMap: {name: stand-in}}]
  volumeClaimTemplates:
    - {metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}
