package httpapitest

import (
	"context"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

// Keys is a store whose keyspace "orders" has the key "alice" only.
type Keys struct{}

func (Keys) alice(keyspace, key string) (store.Value, error) {
	if keyspace != "orders" {
		return store.Value{}, fsm.Errorf(fsm.NotFound, "keyspace", keyspace, "does not exist")
	}
	if key != "alice" {
		return store.Value{}, nil
	}
	return store.Value{Key: key, Value: []byte("42"), Revision: 7, Expires: time.Unix(2e9, 0).UTC()}, nil
}

// Get implements [httpapi.Keys].
func (k Keys) Get(_ context.Context, keyspace, key string) (store.Value, error) {
	return k.alice(keyspace, key)
}

// GetWeak implements [httpapi.Keys].
func (k Keys) GetWeak(_ context.Context, keyspace, key string, _ time.Duration) (store.Value, time.Duration, error) {
	v, err := k.alice(keyspace, key)
	return v, 300 * time.Millisecond, err
}

// Load implements [httpapi.Keys].
func (k Keys) Load(_ context.Context, keyspace string) ([]store.Load, []string, error) {
	_, err := k.alice(keyspace, "alice")
	return []store.Load{{Shard: 7, Node: "n1", Keys: 1, Bytes: 90, Requests: 2.5, Used: time.Unix(1e9, 0).UTC()}, {Shard: 8, Node: "n1", Keys: 3, Bytes: 80}}, nil, err
}

// Put implements [httpapi.Keys].
func (k Keys) Put(_ context.Context, keyspace, key string, _ []byte, _ time.Duration, condition *uint64) (store.Value, error) {
	v, err := k.alice(keyspace, key)
	if err == nil {
		err = fsm.CheckRevision("key", key, condition, v.Revision)
	}
	v.Key, v.Revision = key, 8
	return v, err
}

// Delete implements [httpapi.Keys].
func (k Keys) Delete(_ context.Context, keyspace, key string, condition *uint64) (store.Value, error) {
	v, err := k.alice(keyspace, key)
	if err == nil && v.Revision != 0 {
		err = fsm.CheckRevision("key", key, condition, v.Revision)
	}
	return v, err
}

// Keyspace implements [httpapi.Keys]. All replicas of "carts" take writes, and "GROUP-data" has durable keys.
func (k Keys) Keyspace(_ context.Context, name string) (*fsm.Keyspace, error) {
	if name == "carts" {
		return &fsm.Keyspace{Name: name, Replication: fsm.Multi}, nil
	}
	if group, isData := strings.CutSuffix(name, "-data"); isData {
		return &fsm.Keyspace{Name: name, Durable: group}, nil
	}
	_, err := k.alice(name, "alice")
	return &fsm.Keyspace{Name: name}, err
}

// Behind implements [httpapi.Keys].
func (Keys) Behind(context.Context, uint64) map[string]int { return nil }

// Recover implements [httpapi.Keys].
func (k Keys) Recover(_ context.Context, keyspace string, _ bool) (store.Recovery, error) {
	_, err := k.alice(keyspace, "alice")
	return store.Recovery{}, err
}

// Salvage implements [httpapi.Keys]. No store is damaged.
func (Keys) Salvage(context.Context, bool) (store.Salvage, error) { return store.Salvage{}, nil }

// Await implements [httpapi.Keys]. No key ever changes.
func (Keys) Await(ctx context.Context, _, _ string, _ uint64) { <-ctx.Done() }

// PutBinary implements [httpapi.Keys].
func (k Keys) PutBinary(ctx context.Context, keyspace, key string, value []byte, ttl time.Duration, condition *uint64) (store.Value, error) {
	return k.Put(ctx, keyspace, key, value, ttl, condition)
}

// DeleteBinary implements [httpapi.Keys].
func (k Keys) DeleteBinary(ctx context.Context, keyspace, key string, condition *uint64) (store.Value, error) {
	return k.Delete(ctx, keyspace, key, condition)
}

// PutMany implements [httpapi.Keys].
func (k Keys) PutMany(ctx context.Context, keyspace string, puts []store.Put, condition *uint64) []error {
	errs := make([]error, len(puts))
	for n, p := range puts {
		_, errs[n] = k.Put(ctx, keyspace, p.Key, []byte(p.Value), p.TTL, condition)
	}
	return errs
}

// ReadShard implements [httpapi.Keys].
func (Keys) ReadShard(_ context.Context, _ *fsm.Keyspace, _ int, _ string, take func([]*store.Entry) error) error {
	return take([]*store.Entry{{Key: "alice", Value: "42", Number: 7}})
}

// ReadDurableShard implements [httpapi.Keys]. No shard has durable keys.
func (Keys) ReadDurableShard(context.Context, *fsm.Keyspace, int, string, func([]*store.Entry) error) error {
	return nil
}

// Usage implements [httpapi.Keys]. No node reports its usage.
func (Keys) Usage(_ context.Context, keyspace string) (store.Usage, error) {
	return store.Usage{}, fsm.Errorf(fsm.Unavailable, "keyspace", keyspace, "cannot be measured")
}

// RecentUsage implements [httpapi.Keys].
func (Keys) RecentUsage() map[string]store.Usage { return map[string]store.Usage{} }

// ReserveBuffer implements [httpapi.Keys].
func (Keys) ReserveBuffer(context.Context) (release func()) { return func() {} }

// Split implements [httpapi.Keys].
func (k Keys) Split(_ context.Context, keyspace string, shards int) (*fsm.Keyspace, error) {
	if _, err := k.alice(keyspace, "alice"); err != nil {
		return nil, err
	}
	row := &fsm.Keyspace{Name: keyspace, Strategy: fsm.ByHash, Shards: 64}
	if err := row.CheckSplit(shards); err != nil {
		return nil, err
	}
	row.FirstShards, row.Shards = row.Shards, shards
	return row, nil
}

// List implements [httpapi.Keys].
func (k Keys) List(_ context.Context, keyspace, _, _ string, _ int) (list []store.Value, more bool, err error) {
	v, err := k.alice(keyspace, "alice")
	return []store.Value{v}, false, err
}

// Copies implements [httpapi.Keys]. Each shard has one key, and the node n3 does not answer.
func (k Keys) Copies(_ context.Context, keyspace *fsm.Keyspace, shards map[string][]int, key string) map[string]map[int]store.Copy {
	v, _ := k.alice(keyspace.Name, key)
	out := map[string]map[int]store.Copy{}
	for node, list := range shards {
		out[node] = map[int]store.Copy{}
		for _, n := range list {
			out[node][n] = store.Copy{Keys: 1, Revision: v.Revision, Size: len(v.Value), Preview: v.Value}
		}
	}
	delete(out, "n3")
	return out
}
