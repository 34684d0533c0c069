# bin/start adds the member's name and the passwords.
scope: db

restapi:
  listen: 0.0.0.0:8008

# This is etcd's API version 2. With etcd3, Patroni 3.0.2 renews the leader's key without comparing it. A primary that
# was frozen then takes the key back from its successor, and the successor's commits are lost.
etcd:
  host: 127.0.0.1:2379
  use_proxies: true  # Talk only to this member's etcd.

bootstrap:
  initdb: [data-checksums]
  post_init: create-app
  # These settings are read once. Change them later with `ctl edit-config --force --set NAME=VALUE`.
  dcs:
    ttl: 20  # A primary that is silent for this many seconds is replaced. Patroni allows no less.
    loop_wait: 2
    retry_timeout: 8
    synchronous_mode: true
    synchronous_mode_strict: true  # Without a standby, commits wait. Otherwise one machine alone would have them.
    postgresql:
      use_pg_rewind: true
      parameters:
        wal_keep_size: 4GB  # Patroni drops the slot of a member that is away, so that member can catch up only from these files.
        max_slot_wal_keep_size: 10GB  # A stuck member must not fill the primary's disk.

postgresql:
  listen: 0.0.0.0:5432
  data_dir: /data/postgres
  pgpass: /tmp/pgpass
  use_unix_socket: true
  parameters:
    unix_socket_directories: /tmp
    # Commits on a new primary wait for a standby, whose first attempt to connect often comes too early.
    wal_retrieve_retry_interval: 500ms
  # Connections arrive through a relay, so their address proves nothing.
  pg_hba:
    - local all all peer
    - local replication all peer
    - host all all all scram-sha-256
    - host replication replicator all scram-sha-256

watchdog:
  mode: "off"
