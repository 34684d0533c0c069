package httpapi

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"net/http"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding"
	"github.com/pacelinehq/paceline/sharding/store"
)

// bulkKeys is a [Keys] that reads whole shards, and writes keys that are not text.
type bulkKeys interface {
	ReadShard(ctx context.Context, k *fsm.Keyspace, shard int, prefix string, take func([]*store.Entry) error) error
	PutBinary(ctx context.Context, keyspace, key string, value []byte, ttl time.Duration, condition *uint64) (store.Value, error)
}

var _ bulkKeys = (*store.Store)(nil)

func keyExportRoutes() []*route {
	return []*route{keyBatchRoute(), {
		id: "export-keys", method: http.MethodGet, path: "/v1/keyspaces/{keyspace}/export", tag: "keys",
		summary: "Stream all keys and values, each shard at one moment, as one JSON object per line",
		access:  Viewer, data: dataRead, stream: true, answer: client.ExportPage{}, produces: typeJSONLines, handle: withKeys(exportKeys),
		query: []param{{name: "prefix", kind: "string", doc: "Only keys with this prefix."}},
	}}
}

func exportKeys(ctx context.Context, c *call, keys Keys) error {
	k, err := keys.Keyspace(ctx, c.param("keyspace"))
	if err != nil {
		return err
	}
	bulk, isOffered := keys.(bulkKeys)
	if !isOffered || c.s.cfg.Cluster.State().Level() < fsm.LevelOperations {
		return fsm.Errorf(fsm.NotOffered, "cluster", "", "cannot export shards until every node is upgraded").WithHint("list the keys instead")
	}

	c.complete, c.stale = true, ageless
	return c.stream(func(out *stream) error {
		send := func(page client.ExportPage) error {
			line, err := json.Marshal(page)
			if err != nil {
				return err
			}
			return out.writeLines(append(line, '\n'))
		}

		x := &export{keys: keys, bulk: bulk, prefix: c.query.Get("prefix"), send: send}
		if err := x.run(out.ctx, k); err != nil { // as a line, because a client would repeat a request that has waited long enough
			return send(client.ExportPage{Problem: c.problem(err)})
		}
		return send(client.ExportPage{Done: true})
	})
}

// export sends each key of a keyspace once, also if the layout changes meanwhile.
type export struct {
	keys   Keys
	bulk   bulkKeys
	prefix string
	send   func(client.ExportPage) error
	// earlier has the layouts that were replaced, each with how many of its shards were sent.
	earlier []exportedShards
}

type exportedShards struct {
	keyspace *fsm.Keyspace
	count    int
}

func (x *export) run(ctx context.Context, k *fsm.Keyspace) error {
	for shard := 0; shard < k.Shards; {
		hasBegun := false
		failure := x.bulk.ReadShard(ctx, k, shard, x.prefix, func(entries []*store.Entry) error {
			hasBegun = true
			return x.send(exportPage(slices.DeleteFunc(entries, x.wasSent)))
		})
		if failure == nil {
			shard++
			continue
		}

		now, err := x.keys.Keyspace(ctx, k.Name)
		if err != nil || hasBegun || !now.IsLaterLayoutOf(k) {
			return failure
		}
		x.earlier = append(x.earlier, exportedShards{k, shard})
		k, shard = now, 0
	}
	return nil
}

func (x *export) wasSent(e *store.Entry) bool {
	return slices.ContainsFunc(x.earlier, func(sent exportedShards) bool {
		shard, err := sharding.ShardOf(sent.keyspace, e.Key)
		return err == nil && shard < sent.count
	})
}

func exportPage(entries []*store.Entry) client.ExportPage {
	items := make([]client.ExportedKey, len(entries))
	for n, e := range entries {
		item := &items[n]
		item.Revision = uint64(e.Revision())
		if e.At != 0 {
			item.ExpiresAt = encodableTime(time.UnixMilli(e.At))
		}

		if utf8.ValidString(e.Key) {
			item.Key = e.Key
		} else {
			item.BinaryKey = []byte(e.Key)
		}

		if utf8.ValidString(e.Value) {
			item.Value = e.Value
		} else {
			item.Base64 = base64.StdEncoding.EncodeToString([]byte(e.Value))
		}
	}
	return client.ExportPage{Items: items}
}

// encodableTime caps an expiry time at the last one that JSON can have. Redis clients can set later ones.
func encodableTime(t time.Time) time.Time {
	last := time.Date(9999, time.December, 31, 23, 59, 59, 0, time.UTC)
	if t.After(last) {
		return last
	}
	return t.UTC()
}

// putEncodedKey writes the key of the path, which keyEncoding may declare as encoded.
func (c *call) putEncodedKey(ctx context.Context, keys Keys, value []byte, ttl time.Duration, condition *uint64) (store.Value, error) {
	if !c.query.Has("keyEncoding") {
		return keys.Put(ctx, c.param("keyspace"), c.param("key"), value, ttl, condition)
	}

	key, err := base64.RawURLEncoding.DecodeString(c.param("key"))
	if err != nil || c.query.Get("keyEncoding") != "base64url" {
		return store.Value{}, invalidField("query", "", "keyEncoding", "must be base64url, and the key must be encoded so, without padding")
	}
	bulk, isOffered := keys.(bulkKeys)
	if !isOffered {
		return keys.Put(ctx, c.param("keyspace"), string(key), value, ttl, condition)
	}
	return bulk.PutBinary(ctx, c.param("keyspace"), string(key), value, ttl, condition)
}
