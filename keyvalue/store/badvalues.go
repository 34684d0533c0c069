package store

import (
	"context"
	"errors"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/logged"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// A value that the disk does not return is fetched from another replica, and the eraser then writes the log again. If no
// replica has it, only its key fails, and the log is not shortened until that value is deleted or replaced. See ADR 137.

// valueRequest asks for the value of one write.
type valueRequest struct {
	Keyspace uint64 `json:"keyspace"`
	Place    uint64 `json:"place"`
	Key      []byte `json:"key"`
	Number   uint64 `json:"number"`
}

// fetchValue implements [logged.Fetch].
func (e *engine) fetchValue(ctx context.Context, shard logged.Shard, i item) (value []byte, isFound bool) {
	nodes := e.otherHolders(replica.IDAt(shard.Keyspace, shard.Place))
	request := valueRequest{Keyspace: shard.Keyspace, Place: shard.Place, Key: []byte(i.Key), Number: i.Number}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	responses := make(chan []byte, len(nodes))
	for _, node := range nodes {
		go func() {
			value, _ := callValue.Ask(ctx, e.cluster.Call, node, request) // without a value, it matches no spot
			responses <- value
		}()
	}

	spot, _ := i.Value.Spot()
	for range nodes {
		if value := <-responses; spot.Matches(value) {
			return value, true
		}
	}
	return nil, false
}

// otherHolders returns the other nodes that have a shard, or should have it.
func (e *engine) otherHolders(id replica.ID) (nodes []string) {
	s := e.shard(id)
	if s == nil {
		return nil
	}
	s.mu.Lock()
	stores := s.receivers()
	s.mu.Unlock()

	st := e.cluster.State()
	for _, store := range stores {
		if store != e.number {
			nodes = withNode(nodes, st.NodeWith(store))
		}
	}
	return nodes
}

// serveValue responds with nothing unless this store can read that very write.
func (s *Store) serveValue(ctx context.Context, r valueRequest) ([]byte, error) {
	e := s.engine.Load()
	if e == nil {
		return nil, errClosed()
	}
	own := e.shard(replica.IDAt(r.Keyspace, r.Place))
	if own == nil {
		return nil, nil
	}

	i, exists := own.findWrite(string(r.Key), r.Number)
	if !exists {
		return nil, nil
	}
	value, err := e.values.LoadOwn(ctx, own.loggedID(), i)
	return []byte(value), err
}

// findWrite returns the entry of a key that has a number, unless a committed one has replaced it.
func (s *shard) findWrite(key string, number uint64) (item, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	i, exists := s.Items().Newest(key)
	if exists && i.Number != number {
		i, exists = s.Items().Committed(key)
	}
	return i, exists && i.Number == number
}

// isCurrent reports whether the shard's table still needs a bad value.
func (s *shard) isCurrent(bad *logged.BadValue) bool {
	i, exists := s.findWrite(bad.Item.Key, bad.Item.Number)
	return exists && i.Value == bad.Item.Value
}

// checkLostValues returns an error while the shard has a value that nobody can read, or not in time.
func (e *engine) checkLostValues(ctx context.Context, s *shard) error {
	for _, bad := range e.values.Damage.Lost() {
		if bad.Shard != s.loggedID() || !s.isCurrent(bad) {
			continue
		}
		if err := e.values.Load(ctx, bad.Shard, []item{bad.Item}); err != nil {
			return err
		}
	}
	return nil
}

// valueFaults returns the faults of bad values, and forgets the lost ones that were deleted or replaced.
func (e *engine) valueFaults() (lasting, occurred []faultyShard) {
	for _, bad := range e.values.Damage.TakeFound() {
		if f, exists := e.faultOf(FaultBadValue, &bad); exists && !slices.Contains(occurred, f) {
			occurred = append(occurred, f)
		}
	}

	for _, bad := range e.values.Damage.Lost() {
		s := e.shard(replica.IDAt(bad.Shard.Keyspace, bad.Shard.Place))
		if s == nil || !s.isCurrent(bad) {
			spot, _ := bad.Item.Value.Spot()
			e.values.Damage.Forget(spot)
		} else if f, exists := e.faultOf(FaultLostValue, bad); exists && !bad.IsSlow {
			f.key = e.hook.keyOf(bad.Item.Key)
			lasting = append(lasting, f)
		}
	}
	return lasting, occurred
}

func (e *engine) faultOf(kind FaultKind, bad *logged.BadValue) (f faultyShard, exists bool) {
	s := e.shard(replica.IDAt(bad.Shard.Keyspace, bad.Shard.Place))
	if s == nil {
		return f, false
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.keyspace == nil {
		return f, false
	}
	return faultyShard{kind: kind, keyspace: s.keyspace.Name, shard: s.number}, true
}

// errLostValue names neither the key nor the node, because it reaches logs and the clients of services.
var errLostValue = fsm.Errorf(fsm.Unavailable, "", "", "stored data cannot be read from a disk, and no other replica has returned it").
	WithHint("`paceline status` names its key, and says how to repair it")

// isLostValue also recognizes the error in the response of another node.
func isLostValue(err error) bool {
	refusal, isRefusal := errors.AsType[*fsm.Error](err)
	return isRefusal && refusal.Message == errLostValue.Message
}

// explain returns the error of a read for a client.
func explain(err error) error {
	if logged.IsLost(err) {
		return errLostValue
	}
	return err
}
