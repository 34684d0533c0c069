# The database of ../db.yaml as a container. Run ./build first; see docs/shop.md.
kind: template
name: container-db
driver: docker
artifact: ./postgres.tar
volumes: [{name: data, path: /data}]
environment: {DATA_VOLUME: /data}
backup: {dump: [dump], restore: [restore]}
secrets:
  password: {secret: db-password, as: file}
stop: {signal: INT, timeout: 5m}
healthCheck: {type: exec, command: [psql, -c, SELECT 1], timeout: 10s, grace: 10m}
---
kind: group
name: container-db
template: container-db
minSize: 1
maxSize: 1
update: {bake: 2s}
service:
  internal: {protocol: tcp}
