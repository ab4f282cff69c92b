# One image for three programs, an env_file, fixed container names, a store of three containers, and a proxy.
x-store: &store
  image: local/patroni
  environment:
    ETCD_INITIAL_CLUSTER: dcs1=http://dcs1:2380,dcs2=http://dcs2:2380,dcs3=http://dcs3:2380
    ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
    ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
x-database: &database
  image: local/patroni
  user: postgres
  env_file: database.env
  command: sh /start.sh
  volumes: [./start.sh:/start.sh:ro, ./patroni.yml:/patroni.yml:ro]

services:
  dcs1:
    <<: *store
    command: etcd --name dcs1 --advertise-client-urls http://dcs1:2379 --initial-advertise-peer-urls http://dcs1:2380
  dcs2:
    <<: *store
    command: etcd --name dcs2 --advertise-client-urls http://dcs2:2379 --initial-advertise-peer-urls http://dcs2:2380
  dcs3:
    <<: *store
    command: etcd --name dcs3 --advertise-client-urls http://dcs3:2379 --initial-advertise-peer-urls http://dcs3:2380
  db1:
    <<: *database
    container_name: orders-db1
    environment: {PATRONI_NAME: orders-db1}
  db2:
    <<: *database
    container_name: orders-db2
    environment: {PATRONI_NAME: orders-db2}
  db3:
    <<: *database
    container_name: orders-db3
    environment: {PATRONI_NAME: orders-db3}
  proxy:
    image: local/patroni
    env_file: database.env
    command: nc -ll -p 5000 -e nc orders-db1 5432
    ports: ["5000:5000"]
