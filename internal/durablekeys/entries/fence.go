package entries

import (
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/durablekeys"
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

func errMoved() error {
	return fsm.Errorf(durablekeys.Moved, "", "", "the key has moved: this instance does not own it in this epoch").
		WithHint("respond with 421, and the proxy sends the request to the owner")
}
