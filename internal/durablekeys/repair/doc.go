// Package repair carries out operators' changes of durable keys (ADR 130). A [Repairer] commits them at the keys' leaders,
// and then does their cleanup: it ends the owners' caches, and deletes the old values. [Repairer.Kind] has each leader finish
// the cleanups that were left behind. The rules for a single key are in package entries.
package repair
