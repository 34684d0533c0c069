# A site that scales with its requests. docs/declarative-files.md shows how to apply this directory.
kind: template
name: web
command: "@sample"
environment: {GREETING: hello}
healthCheck: {type: http, path: /healthz}
---
kind: group
name: web
template: web
minSize: 2
maxSize: 6
service: {} # all requests to port 7780 of any node
update: {bake: 1s}
---
kind: policy
group: web
name: load
type: target
metric: requests
target: 100
---
kind: policy
group: web
name: night
type: schedule
schedule: {cron: "0 22 * * *", duration: 8h, ceiling: 4}
