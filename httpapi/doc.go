// Package httpapi serves Paceline's HTTP API. A program calls it through package client.
//
// This package is the wiring. It makes the core (internal/api), gives each topic (internal/groupapi and its like) the
// dependencies that the topic declares, and joins their routes into one table. The router, the access checks, the metrics
// and the OpenAPI document are all made from that table.
//
// DESIGN.md says where things are and how to add a route, and lists the invariants and the rejected ideas.
package httpapi
