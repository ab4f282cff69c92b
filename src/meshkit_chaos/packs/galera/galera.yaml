# Three local MariaDB servers with Galera replication.
version: 1
extends: galera-base.yaml
name: galera
kind: process
class: galera-3-loopback
user: mysql # MariaDB does not run as root

vars: # Galera's defaults. To try another value, pass for example --var suspect=PT2S
  suspect: PT5S # evs.suspect_timeout
  inactive: PT15S # evs.inactive_timeout
  provider: /usr/lib/galera/libgalera_smm.so

ports: [sql, group, ist, sst]
members:
  - {name: maria-1, env: {FOUNDER: "yes"}} # bootstraps the cluster on its first start, and joins normally after a restart
  - maria-2
  - maria-3
env:
  PATH: /usr/sbin:/usr/bin:/sbin:/bin
  TMPDIR: ${member.dir} # concurrent installations would conflict in /tmp
command:
  - sh
  - -c
  - |
    for program in mariadbd mariadb-install-db rsync; do
      command -v "$program" > /dev/null && continue
      echo "there is no $program; install it (Debian and Ubuntu: apt-get install mariadb-server galera-4 rsync)"; exit 1
    done
    others=$3
    if ! [ -e "$0/data/grastate.dat" ]; then
      mariadb-install-db --no-defaults --datadir="$0/data" --auth-root-authentication-method=normal --skip-test-db > "$0/install.log" || exit 1
      if [ "$FOUNDER" ]; then others=; else
        until mariadb --no-defaults -h "$1" -P "$2" -u root -e ""; do sleep 0.5; done 2> /dev/null
      fi
    fi
    # in a file, because a member that is started with other arguments than before makes its environment dirty
    printf '[mariadbd]\nwsrep_cluster_address = gcomm://%s\n' "$others" > "$0/others.cnf"
    exec mariadbd --defaults-file="$0/my.cnf"
  - ${member.dir}
  - ${joined.first-host}
  - ${joined.first-port}
  - ${joined.group}
joined:
  group: {item: "${member.host}:${member.port.group}"}
  first-host: {item: "${member.host}", of: [maria-1]}
  first-port: {item: "${member.port.sql}", of: [maria-1]}
files:
  my.cnf: |
    [mariadbd]
    datadir = ${member.dir}/data
    socket = ${member.dir}/sock
    pid-file = ${member.dir}/pid
    bind-address = ${member.host}
    port = ${member.port.sql}
    skip-name-resolve
    innodb_buffer_pool_size = 32M
    innodb_log_file_size = 16M
    binlog_format = ROW
    innodb_autoinc_lock_mode = 2
    wsrep_on = ON
    wsrep_provider = ${var.provider}
    wsrep_provider_options = "base_host=${member.host}; base_port=${member.port.group}; gmcast.listen_addr=tcp://${member.host}:${member.port.group}; ist.recv_addr=${member.host}:${member.port.ist}; gcache.size=32M; evs.suspect_timeout=${var.suspect}; evs.inactive_timeout=${var.inactive}"
    wsrep_cluster_name = chaos
    wsrep_node_name = ${member.name}
    wsrep_node_address = ${member.host}:${member.port.group}
    wsrep_sst_method = rsync
    wsrep_sst_receive_address = ${member.host}:${member.port.sst}
    !include ${member.dir}/others.cnf

stop_within: 60s
