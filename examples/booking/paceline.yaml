# Two services from one folder. README.md shows how to run them.
kind: template
name: accounts
artifact: .
command: account.py
turns: true
handles: [questions] # bookings asks whether a session is valid
healthCheck: {type: http, path: /healthz}
---
kind: group
name: accounts
template: accounts
minSize: 2
maxSize: 2
service:
  pathPrefix: /accounts
  routeByShard: {key: "path:2", durable: true, senders: [bookings], identityCookies: [sid]}
---
kind: template
name: bookings
artifact: .
command: booking.py
turns: true
handles: [groups] # accounts reports a deleted user
healthCheck: {type: http, path: /healthz}
---
kind: group
name: bookings
template: bookings
minSize: 2
maxSize: 2
service:
  pathPrefix: /bookings
  routeByShard: {key: "path:2", durable: true, senders: [accounts], identityCookies: [sid]}
