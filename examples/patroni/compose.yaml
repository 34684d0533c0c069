# PostgreSQL on three machines, which survives the loss of any one. See docs/replicated-databases.md.
name: shop

services:
  web:
    build: ./web
    environment: {PGHOST: db, PGUSER: app, PGDATABASE: app}
    secrets: [app-password]
    ports: [{published: 8000, target: 8000, app_protocol: http}]
    deploy: {mode: global}

  db1: &db
    build: ./db
    environment: {MEMBERS: db1 db2 db3}
    secrets: [app-password, admin-password, etcd-pem]
    volumes: [db1:/data]
    stop_grace_period: 2m
    healthcheck: {test: [CMD, alive], interval: 5s, retries: 6, start_period: 10m}
    x-paceline:
      set: db  # the members never share a machine, or stop together
      trafficCheck: {type: http, path: /primary, port: 8008}  # db:5432 is the member that passes
      catchUpCheck: {type: exec, command: [caught-up], timeout: 5s}  # the next member stops only after this passes
      backup: {dump: [dump], restore: [restore], restoreBeforeStart: true}
  db2: {<<: *db, volumes: [db2:/data]}
  db3: {<<: *db, volumes: [db3:/data]}

volumes: {db1: {}, db2: {}, db3: {}}

secrets:
  app-password: {file: ./secrets/app-password}
  admin-password: {file: ./secrets/admin-password}
  etcd-pem: {file: ./secrets/etcd.pem}
