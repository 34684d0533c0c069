// Package repair carries out operators' changes of durable keys (ADR 130). A [Repairer] commits them at the keys' leaders,
// stops the discarded messages that are under way, and does the keys' cleanup: it ends the owners' caches, and deletes the old
// values. Each leader's scheduler finishes a cleanup that was left behind. The rules for a single key are in package entries.
package repair
