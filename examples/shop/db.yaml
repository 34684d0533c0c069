# Debian's PostgreSQL as a process, on a volume. See docs/shop.md.
kind: template
name: db
artifact: ./postgres
command: start
volumes: [{name: data}]
# Backups run these scripts inside the instance. They cover the roles and all databases.
backup: {dump: [dump], restore: [restore]}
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
