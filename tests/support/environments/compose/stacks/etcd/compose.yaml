# Anchors, extension fields, named volumes, a port that is not the default, and a user interface in a profile.
x-peers: &peers kv1=http://kv1:2380,kv2=http://kv2:2380,kv3=http://kv3:2380
x-member: &member
  image: local/etcd
  entrypoint: [/bin/etcd, --data-dir=/state, --logger=zap]
  environment:
    ETCD_INITIAL_CLUSTER: *peers
    ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:4001
    ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380

services:
  kv1:
    <<: *member
    command: --name kv1 --advertise-client-urls http://kv1:4001 --initial-advertise-peer-urls http://kv1:2380
    volumes: [state1:/state]
  kv2:
    <<: *member
    command: --name kv2 --advertise-client-urls http://kv2:4001 --initial-advertise-peer-urls http://kv2:2380
    volumes: [state2:/state]
  kv3:
    <<: *member
    command: --name kv3 --advertise-client-urls http://kv3:4001 --initial-advertise-peer-urls http://kv3:2380
    volumes: [state3:/state]
  browser:
    image: local/etcd-browser
    profiles: [debug]

volumes: {state1: {}, state2: {}, state3: {}}
