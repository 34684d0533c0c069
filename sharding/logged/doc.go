// Package logged reads the values that a store leaves in its log (ADR 137).
//
// A shard's table has only the [Spot] of such a value. No type here turns an unread value into a text: [Value.Text] and
// [Reads.Text] say whether they have one, and [Reader.Load] returns an error. Every read is checked against the spot's checksum.
package logged
