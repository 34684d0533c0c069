// Package keytree keeps the entries of a shard in memory, in the order of their keys. It packs them into byte slices, so
// the garbage collector has a few pointers to follow for each leaf, and none for each entry.
package keytree
