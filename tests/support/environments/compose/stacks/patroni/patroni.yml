restapi:
  listen: 0.0.0.0:8010
bootstrap:
  dcs: {ttl: 30}
  initdb: [{locale: C}, no-sync]
postgresql:
  listen: 0.0.0.0:5432
  data_dir: /tmp/data
  pgpass: /tmp/pgpass
  basebackup: [{checkpoint: fast}]
  pg_hba: [host all all all md5, host replication copier all md5]
  parameters: {unix_socket_directories: "", shared_buffers: 16MB}
