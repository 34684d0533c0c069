package store

import (
	"context"
	"sync"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/replica"
)

const (
	// previewBytes is how much of a value a [Copy] has.
	previewBytes = 256
)

// Copy is what one node holds of a shard right now, committed or not.
type Copy struct {
	// Keys grows while the node receives the shard.
	Keys int `json:"keys"`
	// Revision, Size and Preview describe the value of one key. Revision is 0 if there is none.
	Revision uint64 `json:"revision,omitempty"`
	Size     int    `json:"size,omitempty"`
	Preview  []byte `json:"preview,omitempty"`
}

type copiesQuestion struct {
	Keyspace uint64 `json:"keyspace"`
	Shards   []int  `json:"shards"`
	Key      []byte `json:"key"`
	// Places has the [replica.ID.Place] of each shard.
	Places []uint64 `json:"places,omitempty"`
}

// Copies asks each node for its copies of some shards, and of a key unless that is "". It returns them by
// node and shard. A node that does not answer is absent.
func (s *Store) Copies(ctx context.Context, k *fsm.Keyspace, shards map[string][]int, key string) map[string]map[int]Copy {
	out := map[string]map[int]Copy{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for node, list := range shards {
		wg.Go(func() {
			q := copiesQuestion{Keyspace: replica.IDOf(k, 0).Keyspace, Shards: list, Key: []byte(key)}
			for _, n := range list {
				q.Places = append(q.Places, replica.IDOf(k, n).Place())
			}
			part, err := callCopies.Ask(ctx, s.cfg.Cluster.Call, node, q)
			if err != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			out[node] = part
		})
	}
	wg.Wait()
	return out
}

// serveCopies leaves out the shards that this store does not know, as when it has not seen a split yet.
func (s *Store) serveCopies(ctx context.Context, q copiesQuestion) (map[int]Copy, error) {
	e := s.engine.Load()
	if e == nil {
		return nil, errClosed()
	}
	if len(q.Places) != len(q.Shards) {
		return nil, fsm.Errorf(fsm.Invalid, "", "", "the request has %d places for %d shards", len(q.Places), len(q.Shards))
	}

	out := map[int]Copy{}
	for i, n := range q.Shards {
		own := e.shard(replica.IDAt(q.Keyspace, q.Places[i]))
		if own == nil {
			continue
		}
		own.mu.Lock()
		tx := own.begin(e.cluster.Now(), true)
		c := Copy{Keys: tx.shard.Values()}
		if own.multi == nil {
			c.Keys = own.Received()
		}
		v, exists := tx.shard.Newest(string(q.Key))
		exists = exists && v.IsLive(tx.now) && !own.isStaged()
		own.mu.Unlock()

		if exists {
			value, err := e.values.LoadOwn(ctx, own.loggedID(), v)
			if err != nil {
				return nil, err
			}
			c.Revision, c.Size, c.Preview = v.Revision(), len(value), []byte(value[:min(len(value), previewBytes)])
		}
		out[n] = c
	}
	return out, nil
}
