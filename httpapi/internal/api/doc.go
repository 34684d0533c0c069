// Package api is the core of the HTTP API. It has the route, the call, authentication, preconditions, generic reads and
// writes, and errors. It knows no topic: package httpapi gives it the table of routes.
package api
