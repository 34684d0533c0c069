package keyspaceapi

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
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/sharding"
)

// KeyExportRoutes returns the routes that import and export keys.
func (h *Handlers) KeyExportRoutes() []*api.Route {
	return []*api.Route{h.keyBatchRoute(), {
		ID: "export-keys", Method: http.MethodGet, Path: "/v1/keyspaces/{keyspace}/export", Tag: "keys",
		Summary: "Stream all keys and values, each shard at one moment, as one JSON object per line",
		Access:  api.Viewer, Data: api.DataRead, Stream: true, Answer: client.ExportPage{}, Produces: api.TypeJSONLines, Handle: h.withKeys(h.exportKeys),
		Query: []api.Param{{Name: "prefix", Kind: "string", Doc: "Only keys with this prefix."}},
	}}
}

func (h *Handlers) exportKeys(ctx context.Context, c *api.Call, keys Keys) error {
	k, err := keys.Keyspace(ctx, c.Param("keyspace"))
	if err != nil {
		return err
	}
	if k.IsDurable() { // the file would look like a backup
		return fsm.Errorf(fsm.Conflict, "keyspace", k.Name, "stores the durable keys of group %s, which cannot be exported as entries", k.Durable).
			WithHint("use `paceline durable export %s`, or `paceline backup save`", k.Durable)
	}

	c.Complete, c.Stale = true, api.Ageless
	return c.Stream(func(out *api.Stream) error {
		send := func(page client.ExportPage) error {
			line, err := json.Marshal(page)
			if err != nil {
				return err
			}
			return out.WriteLines(append(line, '\n'))
		}

		x := &export{keys: keys, read: keys.ReadShard, prefix: c.Query.Get("prefix"), endShard: func() error { return nil }}
		x.take = func(entries []*store.Entry) error { return send(exportPage(entries)) }
		if err := x.run(out.Ctx, k); err != nil { // as a line, because a client would repeat a request that has waited long enough
			return send(client.ExportPage{Problem: c.Problem(err)})
		}
		return send(client.ExportPage{Done: true})
	})
}

// export sends each key of a keyspace once, also if the layout changes meanwhile.
type export struct {
	keys   Keys
	read   func(ctx context.Context, k *fsm.Keyspace, shard int, prefix string, take func([]*store.Entry) error) error
	prefix string
	// take gets the pages of a shard, and endShard follows its last.
	take     func([]*store.Entry) error
	endShard func() error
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
		failure := x.read(ctx, k, shard, x.prefix, func(entries []*store.Entry) error {
			hasBegun = true
			return x.take(slices.DeleteFunc(entries, x.wasSent))
		})
		if failure == nil {
			if err := x.endShard(); err != nil {
				return err
			}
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
func putEncodedKey(ctx context.Context, c *api.Call, keys Keys, value []byte, ttl time.Duration, condition *uint64) (store.Value, error) {
	key, err := decodedKey(c)
	if err != nil {
		return store.Value{}, err
	}
	if !c.Query.Has("keyEncoding") {
		return keys.Put(ctx, c.Param("keyspace"), key, value, ttl, condition)
	}
	return keys.PutBinary(ctx, c.Param("keyspace"), key, value, ttl, condition)
}

// deleteEncodedKey is [putEncodedKey] for a deletion.
func deleteEncodedKey(ctx context.Context, c *api.Call, keys Keys, condition *uint64) (store.Value, error) {
	key, err := decodedKey(c)
	if err != nil {
		return store.Value{}, err
	}
	if !c.Query.Has("keyEncoding") {
		return keys.Delete(ctx, c.Param("keyspace"), key, condition)
	}
	return keys.DeleteBinary(ctx, c.Param("keyspace"), key, condition)
}

func decodedKey(c *api.Call) (string, error) {
	if !c.Query.Has("keyEncoding") {
		return c.Param("key"), nil
	}

	key, err := base64.RawURLEncoding.DecodeString(c.Param("key"))
	if err != nil || c.Query.Get("keyEncoding") != "base64url" {
		return "", api.InvalidField("query", "", "keyEncoding", "must be base64url, and the key must be encoded so, without padding")
	}
	return string(key), nil
}
