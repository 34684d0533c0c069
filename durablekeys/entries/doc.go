// Package entries keeps durable keys in the entries of a stored shard. It is pure: the store gives it a [Shard] under the
// shard's lock, and replicates what it writes there as a whole. ADR 127 has the layout and its reasons.
//
// The names of the entries and the format of a head are stored, so they never change.
package entries
