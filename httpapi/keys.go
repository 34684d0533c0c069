package httpapi

import (
	"cmp"
	"context"
	"encoding/base64"
	"net/http"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/store"
)

// Keys reads and writes the data of keyspaces that the nodes keep.
type Keys interface {
	// Get returns a value without a revision if there is none.
	Get(ctx context.Context, keyspace, key string) (store.Value, error)
	// GetWeak reads from a replica that was up to date at most maxStale ago, and returns how long ago that was.
	GetWeak(ctx context.Context, keyspace, key string, maxStale time.Duration) (store.Value, time.Duration, error)
	// Put and Delete take the revision that the value must have; nil for any, 0 for none.
	Put(ctx context.Context, keyspace, key string, value []byte, ttl time.Duration, condition *uint64) (store.Value, error)
	Delete(ctx context.Context, keyspace, key string, condition *uint64) (store.Value, error)
	// List returns the first values with a prefix whose keys come after another, and whether there are more.
	List(ctx context.Context, keyspace, prefix, after string, limit int) (list []store.Value, more bool, err error)
	// Load returns what the shards have and are asked for, and the nodes that do not answer.
	Load(ctx context.Context, keyspace string) (list []store.Load, silent []string, err error)
	// Copies returns what nodes hold of some shards and of a key, by node and shard. A node that does not answer is absent.
	Copies(ctx context.Context, k *fsm.Keyspace, shards map[string][]int, key string) map[string]map[int]store.Copy
	// Split divides the shards of a keyspace until there are so many.
	Split(ctx context.Context, keyspace string, shards int) (*fsm.Keyspace, error)
	// Keyspace returns a keyspace whose data the nodes keep.
	Keyspace(ctx context.Context, name string) (*fsm.Keyspace, error)
	// Behind returns for each node in how many shards of a keyspace it is not known to have all writes yet.
	Behind(ctx context.Context, keyspace uint64) map[string]int
	// Recover gives shards that nobody can serve to the stores that have most of them.
	Recover(ctx context.Context, keyspace string, acceptLoss bool) (recovered int, err error)
}

func keyRoutes() []*route {
	const tag, all = "keys", "/v1/keyspaces/{keyspace}/keys"
	const one = all + "/{key}"
	level := param{name: "consistency", kind: "string", enum: []string{"strong", "weak", "eventual"},
		doc: "The minimum consistency. The default is strong, except in keyspaces where every replica accepts writes, which support only eventual."}
	// Values may be secrets, and are no business of a dashboard.
	return []*route{
		{id: "get-key", method: http.MethodGet, path: one, tag: tag, summary: "Read the value of a key, or wait until it changes",
			access: Viewer, data: dataRead, produces: "*/*", headers: []string{client.HeaderExpiresAt}, etag: etagOfRow, handle: withKeys(getKey),
			query: []param{level, {name: "maxStale", kind: "string", doc: "Allow any replica that is at most this far behind to respond, such as 5s. Without it, the response reflects every acknowledged write."},
				{name: "index", kind: "integer", doc: "Block while the key has this revision, or with 0 while it does not exist, until wait elapses. With If-None-Match, that header names the revision."},
				readParams[3]}},
		{id: "put-key", method: http.MethodPut, path: one, tag: tag, summary: "Write the value of a key, up to 1 MiB of any type",
			access: Viewer, data: dataWrite, conditional: true, media: octets, answer: client.KeyInfo{}, etag: etagOfRow, handle: withKeys(putKey),
			query: []param{level, {name: "ttl", kind: "string", doc: "How long the value is kept, such as 30m. By default it does not expire."},
				{name: "keyEncoding", kind: "string", enum: []string{"base64url"}, doc: "The key in the path is encoded, without padding, and may be any bytes."}}},
		{id: "delete-key", method: http.MethodDelete, path: one, tag: tag, summary: "Delete a key",
			access: Viewer, data: dataWrite, conditional: true, status: http.StatusNoContent, handle: withKeys(deleteKey), query: []param{level}},
		{id: "list-keys", method: http.MethodGet, path: all, tag: tag, summary: "List keys and values, sorted by key",
			access: Viewer, data: dataRead, paged: true, answer: client.List[client.KeyValue]{}, handle: withKeys(listKeys),
			query: []param{level, {name: "prefix", kind: "string", doc: "Only keys with this prefix."}}},
		{id: "get-key-copies", method: http.MethodGet, path: "/v1/keyspaces/{keyspace}/copies", tag: tag, summary: "Compare a key's value across the replicas of its shard",
			access: Viewer, data: dataRead, read: true, answer: client.KeyCopies{}, handle: withKeys(getKeyCopies),
			query: []param{{name: "key", kind: "string", required: true, doc: "The key."}}},
		{id: "get-keyspace-load", method: http.MethodGet, path: "/v1/keyspaces/{keyspace}/load", tag: tag, summary: "List the size and request rate of a keyspace's shards, highest first",
			access: Viewer, answer: client.KeyspaceLoad{}, handle: withKeys(keyspaceLoad),
			query: []param{
				{name: "by", kind: "string", doc: "The sort order: requests (the default), keys or bytes."},
				{name: "limit", kind: "integer", least: 1, byDefault: usualTop, doc: "Maximum number of shards; 20 by default."},
			}},
		{id: "recover-keyspace", method: http.MethodPost, path: "/v1/keyspaces/{keyspace}/recover", tag: tag, summary: "Recover shards whose replicas are lost, using the newest remaining data",
			access: Admin, answer: client.Recovered{}, handle: withKeys(recoverKeyspace),
			query: []param{{name: "acceptLoss", kind: "boolean", doc: "Recover even if unreachable nodes may hold newer data. A shard without a surviving replica comes back empty."}}},
	}
}

// withKeys gives a handler what keeps the data, and a context that ends when the client must have an answer.
func withKeys(handle func(context.Context, *call, Keys) error) func(*call) error {
	return func(c *call) error {
		if c.s.cfg.Keys == nil {
			return fsm.Errorf(fsm.Unavailable, "node", c.s.cfg.Node, "has no store")
		}
		if c.gin.Request.Header.Get(client.HeaderIdempotencyKey) != "" {
			return invalidField("request", "", client.HeaderIdempotencyKey, "is not supported for keys; make the write conditional with If-Match")
		}
		ctx, cancel := context.WithTimeout(c.ctx, c.s.cfg.WriteTimeout)
		defer cancel()
		return handle(ctx, c, c.s.cfg.Keys)
	}
}

// keyAge returns how old an answer is that the leader of a shard has confirmed: 0. There is no such leader if all replicas of the
// keyspace take writes, so a request that needs one is refused.
func (c *call) keyAge(ctx context.Context, keys Keys) (time.Duration, error) {
	k, err := keys.Keyspace(ctx, c.param("keyspace"))
	if err != nil || !k.Multi() {
		return 0, err
	}
	if level := client.Consistency(c.query.Get("consistency")); level != "" && level != client.Eventual {
		return 0, fsm.Errorf(fsm.NotOffered, "keyspace", k.Name, "accepts writes on every replica, so it does not support %s consistency", level).
			WithHint("use a keyspace with --replication primary")
	}
	return ageless, nil
}

func errNoKey(key string) error { return fsm.Errorf(fsm.NotFound, "key", key, "does not exist") }

func getKey(ctx context.Context, c *call, keys Keys) error {
	maxStale, err := c.span("maxStale", -1, maxWait)
	if err != nil {
		return err
	}
	age, err := c.keyAge(ctx, keys)
	if err != nil {
		return err
	}
	if level := client.Consistency(c.query.Get("consistency")); maxStale < 0 && age == 0 && (level == client.Weak || level == client.Eventual) {
		maxStale = maxWait
	}
	var v store.Value
	switch {
	case c.blocksForKey():
		v, err = c.awaitKey(keys)
	case maxStale < 0:
		v, err = keys.Get(ctx, c.param("keyspace"), c.param("key"))
	default:
		v, age, err = keys.GetWeak(ctx, c.param("keyspace"), c.param("key"), maxStale)
	}
	if err != nil {
		return err
	}
	c.complete, c.stale = true, age
	if v.Revision == 0 {
		return errNoKey(c.param("key"))
	}
	h := c.gin.Writer.Header()
	c.etag(v.Revision)
	if !v.Expires.IsZero() {
		h.Set(client.HeaderExpiresAt, v.Expires.Format(time.RFC3339Nano))
	}
	if c.hasTag(v.Revision) {
		return c.empty(http.StatusNotModified)
	}
	c.foreign()
	c.send(http.StatusOK, []string{octets}, v.Value)
	return nil
}

func putKey(ctx context.Context, c *call, keys Keys) error {
	ttl := time.Duration(0)
	if v := c.query.Get("ttl"); c.query.Has("ttl") {
		var err error
		if ttl, err = time.ParseDuration(v); err != nil || ttl <= 0 {
			return invalidField("query", "", "ttl", "must be a duration above 0, such as 30m")
		}
	}
	release := c.reserveBuffer(ctx)
	defer release()

	body, err := c.smallBody(store.MaxValue, "value")
	if err != nil {
		return err
	}
	condition, err := c.wantedRevision()
	if err != nil {
		return err
	}
	age, err := c.keyAge(ctx, keys)
	if err != nil {
		return err
	}
	v, err := c.putEncodedKey(ctx, keys, body, ttl, condition)
	if err != nil {
		return err
	}
	c.stale = age
	c.etag(v.Revision)
	return c.json(http.StatusOK, client.KeyInfo{Key: v.Key, Revision: v.Revision, ExpiresAt: v.Expires})
}

func deleteKey(ctx context.Context, c *call, keys Keys) error {
	condition, err := c.condition(nil)
	if err != nil {
		return err
	}
	age, err := c.keyAge(ctx, keys)
	if err != nil {
		return err
	}
	v, err := keys.Delete(ctx, c.param("keyspace"), c.param("key"), condition)
	if err != nil {
		return err
	}
	c.complete, c.stale = true, age
	if v.Revision == 0 {
		return errNoKey(c.param("key"))
	}
	return c.empty(http.StatusNoContent)
}

// emptyCounter is a [Keys] that also reports how many recovered shards came back empty, and may have lost data.
type emptyCounter interface {
	RecoverAndReport(ctx context.Context, keyspace string, acceptLoss bool) (store.Recovery, error)
}

var _ emptyCounter = (*store.Store)(nil)

func recoverKeyspace(ctx context.Context, c *call, keys Keys) error {
	if counter, counts := keys.(emptyCounter); counts {
		r, err := counter.RecoverAndReport(ctx, c.param("keyspace"), c.flag("acceptLoss"))
		if err != nil {
			return err
		}
		return c.json(http.StatusOK, client.Recovered{Shards: r.Shards, Empty: &r.Empty, Lost: &r.Lost})
	}

	n, err := keys.Recover(ctx, c.param("keyspace"), c.flag("acceptLoss"))
	if err != nil {
		return err
	}
	return c.json(http.StatusOK, client.Recovered{Shards: n})
}

func listKeys(ctx context.Context, c *call, keys Keys) error {
	p, err := c.page()
	if err != nil {
		return err
	}
	age, err := c.keyAge(ctx, keys)
	if err != nil {
		return err
	}
	found, more, err := keys.List(ctx, c.param("keyspace"), c.query.Get("prefix"), p.after, p.limit)
	if err != nil {
		return err
	}
	c.complete, c.stale = true, age
	out := client.List[client.KeyValue]{Items: []client.KeyValue{}}
	if more {
		out.Next = cursorOf(found[len(found)-1].Key)
	}
	for _, v := range found {
		item := client.KeyValue{KeyInfo: client.KeyInfo{Key: v.Key, Revision: v.Revision, ExpiresAt: encodableTime(v.Expires)}}
		if !utf8.ValidString(v.Key) {
			item.KeyBase64 = base64.StdEncoding.EncodeToString([]byte(v.Key))
		}

		if utf8.Valid(v.Value) {
			item.Value = string(v.Value)
		} else {
			item.Base64 = base64.StdEncoding.EncodeToString(v.Value)
		}
		out.Items = append(out.Items, item)
	}
	return c.json(http.StatusOK, out)
}

// usualTop is how many shards a list of the greatest has.
const usualTop = 20

func keyspaceLoad(ctx context.Context, c *call, keys Keys) error {
	size := func(l client.ShardLoad) float64 { return l.Requests }
	switch by := c.query.Get("by"); by {
	case "", "requests":
	case "keys":
		size = func(l client.ShardLoad) float64 { return float64(l.Keys) }
	case "bytes":
		size = func(l client.ShardLoad) float64 { return float64(l.Bytes) }
	default:
		return invalidField("query", "", "by", "must be requests, keys or bytes")
	}
	limit, err := strconv.Atoi(cmp.Or(c.query.Get("limit"), strconv.Itoa(usualTop)))
	if err != nil || limit < 1 {
		return invalidField("query", "", "limit", "must be a number above 0")
	}
	list, silent, err := keys.Load(ctx, c.param("keyspace"))
	if err != nil {
		return err
	}
	out := client.KeyspaceLoad{Silent: silent, Shards: []client.ShardLoad{}}
	for _, l := range list {
		if l.Keys == 0 && l.Requests == 0 && l.Used.IsZero() {
			continue
		}
		out.Keys, out.Bytes, out.Requests = out.Keys+l.Keys, out.Bytes+l.Bytes, out.Requests+l.Requests
		out.Shards = append(out.Shards, client.ShardLoad(l))
	}
	slices.SortStableFunc(out.Shards, func(a, b client.ShardLoad) int { return cmp.Compare(size(b), size(a)) })
	out.Shards = out.Shards[:min(limit, len(out.Shards))]
	c.complete, c.stale = true, 0
	return c.json(http.StatusOK, out)
}
