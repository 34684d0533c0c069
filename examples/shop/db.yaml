# Debian's PostgreSQL as a process, on a volume. See docs/shop.md.
kind: template
name: db
artifact: ./postgres
command: start
volumes: [{name: data}]
# Backups run these inside the instance. Without ON_ERROR_STOP, psql would exit with 0 after an error.
backup:
  dump: [pg_dump]
  restore: [psql, --quiet, --set, ON_ERROR_STOP=1, --single-transaction, --file, "-"]
secrets:
  password: {secret: db-password, as: file}
# On TERM, PostgreSQL would wait until every client has disconnected.
stop: {signal: INT, timeout: 5m}
# The port is open before the server accepts queries. The grace covers the recovery after a power cut.
healthCheck: {type: exec, command: [psql, -c, SELECT 1], timeout: 10s, grace: 10m}
---
kind: group
name: db
template: db
minSize: 1
maxSize: 1
update: {bake: 2s}
service:
  internal: {protocol: tcp}
