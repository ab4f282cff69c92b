# Published ports, volumes that were made beforehand, a password, and server names that are not the services' names.
services:
  east:
    image: local/nats-server
    command: nats-server --name JS1 --config /nats.conf -m 8333
    ports: ["4221:4222"]
    volumes: [./nats.conf:/nats.conf:ro, streams-east:/streams]
  north:
    image: local/nats-server
    command: nats-server --name JS2 --config /nats.conf -m 8333
    ports: ["4222:4222"]
    volumes: [./nats.conf:/nats.conf:ro, streams-north:/streams]
  west:
    image: local/nats-server
    command: nats-server --name JS3 --config /nats.conf -m 8333
    ports: ["4223:4222"]
    volumes: [./nats.conf:/nats.conf:ro, streams-west:/streams]

volumes:
  streams-east: {external: true}
  streams-north: {external: true}
  streams-west: {external: true}
