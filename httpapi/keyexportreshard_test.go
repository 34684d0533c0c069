package httpapi_test

import (
	"context"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	shardstore "github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/sharding"
)

// reshardedKeys has the keys a, b and c. Its boundary moves from b to c once a shard has been read.
type reshardedKeys struct {
	lastingKeys
	reads uint64
}

func (r *reshardedKeys) Keyspace(context.Context, string) (*fsm.Keyspace, error) {
	generation := min(r.reads, 1)
	split := []string{"b", "c"}[generation]
	return &fsm.Keyspace{Name: "orders", Strategy: fsm.ByRange, Shards: 2, Splits: []string{split}, Generation: generation, Revision: generation}, nil
}

func (r *reshardedKeys) ReadShard(ctx context.Context, k *fsm.Keyspace, shard int, _ string, take func([]*shardstore.Entry) error) error {
	if now, _ := r.Keyspace(ctx, k.Name); !now.HasSameShards(k) {
		return fsm.Errorf(fsm.Conflict, "keyspace", k.Name, "was resharded")
	}
	r.reads++

	var entries []*shardstore.Entry
	for _, key := range []string{"a", "b", "c"} {
		if at, _ := sharding.ShardOf(k, key); at == shard {
			entries = append(entries, (&shardstore.Entry{Key: key, Number: 7}).Renumbered(8))
		}
	}
	return take(entries)
}

func TestExportGoesOnAfterASwitch(t *testing.T) {
	a := newAPI(t, func(c *httpapi.Config) { c.Keys = &reshardedKeys{} })

	body := a.do("GET", "/v1/keyspaces/orders/export", "").Body.String()
	for part, want := range map[string]int{`"key":"a"`: 1, `"key":"b"`: 1, `"key":"c"`: 1, `"revision":7`: 3, `"done":true`: 1} {
		if strings.Count(body, part) != want {
			t.Errorf("%s is not %d times in %s", part, want, body)
		}
	}
}
