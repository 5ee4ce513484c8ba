scope: nuncio
name: $name

restapi:
  listen: 127.0.0.1:$api_port
  connect_address: 127.0.0.1:$api_port

etcd3:
  host: 127.0.0.1:$etcd_port

bootstrap:
  dcs:
    # A dead primary is replaced when its leader lock expires, after `ttl` seconds.
    ttl: 30
    loop_wait: 2
    retry_timeout: 10
    # Only a standby that has every acknowledged commit is promoted.
    synchronous_mode: $synchronous
    # Without such a standby, commits wait instead of becoming asynchronous.
    synchronous_mode_strict: $synchronous
    postgresql:
      use_pg_rewind: true
  initdb: [encoding: UTF8, locale: C, auth: trust, data-checksums, no-sync]

postgresql:
  listen: 127.0.0.1:$port
  connect_address: 127.0.0.1:$port
  data_dir: $directory/data
  bin_dir: $programs
  pgpass: $directory/pgpass
  authentication:
    superuser: { username: postgres }
    replication: { username: replicator }
  basebackup: [checkpoint: fast]
  parameters:
    unix_socket_directories: ""
    # In the data directory, so that a killed server leaves nothing in /dev/shm.
    dynamic_shared_memory_type: mmap

watchdog:
  mode: "off"
