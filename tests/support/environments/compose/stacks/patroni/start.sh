export PATRONI_RESTAPI_CONNECT_ADDRESS=$(hostname -i):8010 PATRONI_POSTGRESQL_CONNECT_ADDRESS=$(hostname -i):5432
export PATH=$PATH:$(ls -d /usr/lib/postgresql/*/bin | tail -1)
exec patroni /patroni.yml
