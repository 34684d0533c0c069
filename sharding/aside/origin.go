// Package aside describes a replica that a store has set aside: where it comes from, and what its numbers prove.
// The store writes these facts, and the node compares the copy with the live shard by them. See ADR 131.
package aside

import (
	"math"
	"time"
)

// History names the history of the cluster that a copy's epochs belong to.
type History string

// The histories of a copy.
const (
	// SameHistory is the one in which the live shard was written.
	SameHistory History = ""
	// LostHistory is one that the cluster has lost.
	LostHistory History = "lost"
	// DisplacedHistory is the cluster's, but a replica of a lost history has come to lead the shard.
	DisplacedHistory History = "displaced"
)

// AllShared is [Origin.SharedBelow] for a copy whose numbers all mean the same in the live shard.
const AllShared = math.MaxUint64

// Origin is stored beside a copy. Its numbers are those of the shard's entries.
type Origin struct {
	Keyspace string `json:"keyspace"`
	// KeyspaceID and Created tell the keyspace from others of its name. Created is zero if it is not known.
	KeyspaceID uint64    `json:"keyspaceId"`
	Created    time.Time `json:"created,omitzero"`
	// Shard is the number in the file's name. Place is the shard with its division and generation.
	Shard int    `json:"shard"`
	Place uint64 `json:"place"`
	// IsObsolete marks the keys of a multi-writer keyspace that the other replicas have deleted. They are no lost writes.
	IsObsolete bool `json:"obsolete,omitempty"`

	History History `json:"history,omitempty"`
	// SharedBelow is the first number that may stand for another entry in the live shard.
	SharedBelow uint64 `json:"sharedBelow"`
	// Committed is the number up to which the copy's entries are known to have been committed.
	Committed uint64 `json:"committed,omitempty"`
	// Forgotten is the newest deletion that the copy no longer has. It is 0 if the copy may lack keys for another reason.
	Forgotten uint64 `json:"forgotten,omitempty"`
	// IsProven says that the shard's leader lacked a committed entry of the copy.
	IsProven bool `json:"proven,omitempty"`
	// Received is the number up to which that leader had all entries; 0 if it is not known.
	Received uint64 `json:"received,omitempty"`

	// Entries is how many the copy has, if reading them can fail. An iteration that yields fewer has failed.
	Entries int `json:"-"`
}
