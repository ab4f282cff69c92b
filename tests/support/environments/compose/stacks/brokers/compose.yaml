# Brokers and controllers that share an image, which a variable names. They have different ports.
x-node: &node
  image: ${IMAGE}
  command: busybox sh /server.sh
  volumes: [./server.sh:/server.sh:ro]
  healthcheck:
    test: [CMD, busybox, sh, -c, "wget -qO- http://127.0.0.1:$$PORT/ready"]
    interval: 3s
x-controller: &controller
  <<: *node
  environment: {PORT: 9093, NEEDED: 0}

services:
  controller-1: *controller
  controller-2: *controller
  controller-3: *controller
  broker:
    <<: *node
    deploy: {replicas: 3}
    depends_on: [controller-1, controller-2, controller-3]
    environment:
      PORT: 9092
      CONTROLLERS: controller-1:9093 controller-2:9093 controller-3:9093
      NEEDED: ${NEEDED:-2}
