// Package multi is the replication of a shard to which every copy takes writes: the later write wins wherever two
// meet. It has no clock, no lock, no disk and no network.
package multi
