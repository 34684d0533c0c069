# The shop's web server, worker and nightly task. See docs/shop.md.
kind: template
name: web
artifact: ./app
command: bin/web
environment:
  ALLOWED_HOSTS: shop.example.com
  PYTHONUNBUFFERED: 1
secrets:
  SECRET_KEY: {secret: shop-key}
  DB_PASSWORD: {secret: db-password}
links: [{group: db}]
runFirst: {command: [manage.py, migrate_when_ready], timeout: 10m}
healthCheck: {type: http, path: /healthz, host: shop.example.com, statuses: [200], timeout: 5s, grace: 2m}
---
kind: group
name: web
template: web
minSize: 2
maxSize: 4
update: {bake: 2s}
service:
  hosts: [shop.example.com]
  https: {secret: shop-tls}   # or {}, for a certificate from your ACME CA
---
kind: template
name: worker
extends: web
command: manage.py
args: [ship_orders]
runFirst: null                # web migrates
healthCheck: null             # it listens on no port
---
kind: group
name: worker
template: worker
minSize: 1
maxSize: 1
update: {bake: 2s}
---
kind: cron
group: web
name: nightly
at: "0 3 * * *"
timeZone: Europe/Berlin
command: [manage.py, nightly_report]
