// Package acme is the leader's task that keeps a certificate in the replicated state for each host with HTTPS. It
// orders and renews them through ACME (RFC 8555, with RFC 9773's renewal information), and imports those that users
// supply as secrets.
//
// [Plan] decides what to do from the state alone, and workers do it. They commit each step before the CA may rely on
// it, so that the next leader continues where this one stopped. The protocol is github.com/mholt/acmez's.
package acme
