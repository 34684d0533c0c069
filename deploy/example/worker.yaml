# Workers without a route, which scale with their CPU.
kind: template
name: worker
command: "@sample"
healthCheck: {type: http, path: /healthz}
---
kind: group
name: worker
template: worker
minSize: 1
maxSize: 3
update: {bake: 1s}
---
kind: policy
group: worker
name: busy
type: target
metric: cpu
target: 70
