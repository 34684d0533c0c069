// Package shardrelease reports whether a stopping instance still has shards to release, and how long it may take.
package shardrelease

import (
	"slices"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// usualTimeout is the default release timeout of a keyspace.
const usualTimeout = 30 * time.Second

// IsRaised reports whether a keyspace's release timeout is longer than the default.
func IsRaised(k *fsm.Keyspace) bool { return k.ReleaseTimeout.Std() > usualTimeout }

// IsSlow reports whether a group's owners may be silent for long while they save or load. Users declare that by raising
// a release timeout.
func IsSlow(s *fsm.State, group string) bool { return Timeout(s, group) > usualTimeout }

// Timeout returns the longest release timeout of the keyspaces that a group owns, or 0 if it owns none.
func Timeout(s *fsm.State, group string) (longest time.Duration) {
	for _, k := range s.Keyspaces.All() {
		if k.Owners == group {
			longest = max(longest, k.ReleaseTimeout.Std())
		}
	}
	return longest
}

// HasShards reports whether an instance of a group owns a shard, or is the next owner of one.
func HasShards(s *fsm.State, group, instance string) bool {
	has := func(shard fsm.Shard) bool { return shard.Owner == instance || shard.Next == instance }
	for name, k := range s.Keyspaces.All() {
		if k.Owners != group {
			continue
		}
		for _, row := range s.Shards.Prefix(name + "/") {
			if slices.ContainsFunc(row.Shards, has) {
				return true
			}
		}
	}
	return false
}
