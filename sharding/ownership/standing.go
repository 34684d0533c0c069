package ownership

import (
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// Role is what an instance may do with shards. Placement acts on roles, and knows no reasons.
type Role int

// The roles.
const (
	Gone             Role = iota // has ended, or is not in the group
	Revoked                      // loses its shards at once, without a release
	Undecided                    // is not asked to release its shards yet, and gets no more
	Yields                       // gives up all its shards by the usual handover
	KeepsPinned                  // gives up the shards that are not pinned to it
	Keeps                        // keeps its shards, and gets no more
	AwaitsTrialShard             // has no shards, and gets one from time to time; see [Decision.TrialStart]
	Loads                        // keeps its shards, and gets those that are already on their way to it
	Accepts                      // gets its part of the shards
)

// IsPlaced reports whether placement counts an instance with this role among the keyspace's owners.
func (r Role) IsPlaced() bool { return r > Yields }

// Reason says why an instance does not accept shards. It is empty for one that does.
type Reason string

// The reasons.
const (
	Unreachable  Reason = "the leader cannot reach its node"
	Hangs        Reason = "its health checks time out from two nodes"
	MayHang      Reason = "a second node is checking whether it hangs"
	NotRunning   Reason = "it is starting or stopping"
	OutOfService Reason = "its node is down, or a rollout keeps traffic away from it"
	NodeStopping Reason = "its node, which serves its storage, is stopping"
	Unhealthy    Reason = "it fails its health check"
	Rollout      Reason = "a rollout moves the shards to another version"
	Cold         Reason = "it fails its traffic check"
	RecentOutage Reason = "the leader could not reach its node a short time ago"
	Slow         Reason = "it is far slower than its peers"
)

// Standing is the decision on one instance.
type Standing struct {
	Role   Role
	Reason Reason
	// Until is when the role ends if nothing else changes. It is zero if time alone does not end it.
	Until time.Time

	Member
}

// Member is an instance of the keyspace's group, with the facts that do not depend on its role.
type Member struct {
	*fsm.Instance
	// Shards has the numbers of the shards that it owns.
	Shards []int
	// HoldEnd is when the hold after its last outage ends. It is zero unless that is in the future.
	HoldEnd time.Time
	// AvoidanceEnd is when a slow instance is tried again. It is zero unless that is in the future.
	AvoidanceEnd time.Time
	// LoadEnd is when an owner that fails its traffic check has had the usual time to load its shards.
	LoadEnd time.Time
	// HasTrialShard is set if it has exactly one shard, and has not passed its traffic check since before it got that.
	HasTrialShard bool
}

// Decision has the standings of all instances of a keyspace's group.
type Decision struct {
	// Standings has one element for each instance that has not ended, oldest first.
	Standings []Standing
	// Wake is when to decide again if nothing changes; zero for never.
	Wake time.Time

	index     map[string]int // into Standings, by instance ID
	shards    []fsm.Shard
	shardWait time.Duration // how long a request waits for an owner; 0 if no service routes by the keyspace
}

// Of returns an instance's standing. Its role is [Gone] if the instance has none.
func (d *Decision) Of(id string) Standing {
	n, exists := d.index[id]
	if !exists {
		return Standing{}
	}
	return d.Standings[n]
}

// AnyAccepts reports whether an instance accepts shards. If none does, all shards stay where they are.
func (d *Decision) AnyAccepts() bool { return len(accepting(d.Standings)) > 0 }

func accepting(standings []Standing) (members []Member) {
	for _, st := range standings {
		if st.Role == Accepts {
			members = append(members, st.Member)
		}
	}
	return members
}
