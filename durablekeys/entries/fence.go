package entries

import (
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding"
)

// Verdict says whether the sender of a request owns its key.
type Verdict int

const (
	// Owner may read and write.
	Owner Verdict = iota
	// Deposed is final, however old the state is: epochs only rise.
	Deposed
	// Unknown is final only in a state that is newer than the request.
	Unknown
)

// Fence judges a fenced request for the key whose head has a name. The error is nil only for the owner.
func Fence(st *fsm.State, group, name string, r *Request) (Verdict, error) {
	key, isName := keyIn(name)
	shard, isMapped := ShardOf(st, group, key)
	switch {
	case !isName || !isMapped || r.Epoch > shard.Epoch:
		return Unknown, errMoved()
	case r.Epoch < shard.Epoch || r.Instance != shard.Owner || !st.OwnsShards(group, r.Instance):
		return Deposed, errMoved()
	}
	return Owner, nil
}

// ShardOf returns the shard of a key in its group's map.
func ShardOf(st *fsm.State, group, key string) (fsm.Shard, bool) {
	owners, _, isDurable := st.DurableKeyspaces(group)
	if !isDurable {
		return fsm.Shard{}, false
	}

	n, err := sharding.ShardOf(owners, key)
	if err != nil {
		return fsm.Shard{}, false
	}
	return st.ShardAt(owners.Name, n)
}

// KeepAlarmForTurn turns the success of an alarm into a retry if the key's owner has turns. Such an alarm either was cleared by
// its own turn, or was handled by the last owner, while a turn may have seen it as pending, and relies on it.
func KeepAlarmForTurn(st *fsm.State, group, name string, o *Outcome) {
	key, _ := keyIn(name)
	if owner := OwnerOf(st, group, key); o.RetryIn == 0 && owner != nil && owner.Turns {
		o.RetryIn = time.Millisecond
	}
}

// OwnerOf returns the instance that owns a key in a state; nil for none.
func OwnerOf(st *fsm.State, group, key string) *fsm.Instance {
	shard, _ := ShardOf(st, group, key)
	owner, _ := st.Instances.Get(shard.Owner)
	return owner
}

// ReleaseOf returns the release that would get a key's next delivery in a state; 0 if its group is gone.
func ReleaseOf(st *fsm.State, group, key string) durablekeys.ReleaseID {
	if owner := OwnerOf(st, group, key); owner != nil && !owner.State.Terminal() {
		return durablekeys.IDOf(owner.Release())
	}
	if g, exists := st.Groups.Get(group); exists {
		return durablekeys.IDOf(g.Release())
	}
	return 0
}

// LeaderOf returns the node that leads the stored shard of a key, or "".
func LeaderOf(st *fsm.State, group, key string) string {
	data, exists := st.DurableData(group)
	if !exists {
		return ""
	}

	n, _ := sharding.ShardOf(data, HeadName(key)) // every name has a hash
	replicas, _ := st.ReplicasAt(data.Name, n)
	return st.NodeWith(replicas.Leader)
}

func errMoved() error {
	return fsm.Errorf(durablekeys.Moved, "", "", "the key has moved: this instance does not own it in this epoch").
		WithHint("respond with 421, and the proxy sends the request to the owner")
}
