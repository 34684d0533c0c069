package keyspaceapi

import (
	"context"
	"encoding/base64"
	"net/http"
	"time"
	"unicode/utf8"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/internal/limits"
	"github.com/pacelinehq/paceline/keyvalue/store"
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
	// Load returns what the shards have and are asked for, and the nodes that do not respond.
	Load(ctx context.Context, keyspace string) (list []store.Load, silent []string, err error)
	// Copies returns what nodes hold of some shards and of a key, by node and shard. A node that does not respond is absent.
	Copies(ctx context.Context, k *fsm.Keyspace, shards map[string][]int, key string) map[string]map[int]store.Copy
	// Split divides the shards of a keyspace until there are so many.
	Split(ctx context.Context, keyspace string, shards int) (*fsm.Keyspace, error)
	// Keyspace returns a keyspace whose data the nodes keep.
	Keyspace(ctx context.Context, name string) (*fsm.Keyspace, error)
	// Behind returns for each node in how many shards of a keyspace it is not known to have all writes yet.
	Behind(ctx context.Context, keyspace uint64) map[string]int
	// Recover gives shards that nobody can serve to the stores that have most of them.
	Recover(ctx context.Context, keyspace string, acceptLoss bool) (store.Recovery, error)
	// Salvage reports what the damaged stores cannot bring back, and may accept that loss.
	Salvage(ctx context.Context, acceptLoss bool) (store.Salvage, error)
	// Await returns when the key may no longer have the revision, or when ctx ends.
	Await(ctx context.Context, keyspace, key string, revision uint64)

	// PutBinary and DeleteBinary accept keys that are not text.
	PutBinary(ctx context.Context, keyspace, key string, value []byte, ttl time.Duration, condition *uint64) (store.Value, error)
	DeleteBinary(ctx context.Context, keyspace, key string, condition *uint64) (store.Value, error)
	// PutMany returns an error for each put.
	PutMany(ctx context.Context, keyspace string, puts []store.Put, condition *uint64) []error
	// ReadShard reads a whole shard at one moment. ReadDurableShard does so in the order of its durable keys.
	ReadShard(ctx context.Context, k *fsm.Keyspace, shard int, prefix string, take func([]*store.Entry) error) error
	ReadDurableShard(ctx context.Context, k *fsm.Keyspace, shard int, prefix string, take func([]*store.Entry) error) error

	// Usage asks all nodes for the size of a keyspace. RecentUsage asks none, and returns nil if the store is closed.
	Usage(ctx context.Context, keyspace string) (store.Usage, error)
	RecentUsage() map[string]store.Usage
	// ReserveBuffer waits until the node has the memory to read a large value.
	ReserveBuffer(ctx context.Context) (release func())

	resharder
}

// KeyRoutes returns the routes of keys and values.
func (h *Handlers) KeyRoutes() []*api.Route {
	const tag, all = "keys", "/v1/keyspaces/{keyspace}/keys"
	const one = all + "/{key}"
	level := api.Param{Name: "consistency", Kind: "string", Enum: []string{"strong", "weak", "eventual"},
		Doc: "The minimum consistency. The default is strong, except in keyspaces where every replica accepts writes, which support only eventual."}
	encoding := api.Param{Name: "keyEncoding", Kind: "string", Enum: []string{"base64url"}, Doc: "The key in the path is encoded, without padding, and may be any bytes."}
	// Values may be secrets, and are no business of a dashboard.
	return []*api.Route{
		{ID: "get-key", Method: http.MethodGet, Path: one, Tag: tag, Summary: "Read the value of a key, or wait until it changes",
			Access: api.Viewer, Data: api.DataRead, Produces: "*/*", Headers: []string{client.HeaderExpiresAt}, ETag: api.ETagOfRow, Handle: h.withKeys(h.getKey),
			Query: []api.Param{level, {Name: "maxStale", Kind: "string", Doc: "Allow any replica that is at most this far behind to respond, such as 5s. Without it, the response reflects every acknowledged write."},
				{Name: "index", Kind: "integer", Doc: "Block while the key has this revision, or with 0 while it does not exist, until wait elapses. With If-None-Match, that header names the revision."},
				api.ReadParams[3]}},
		{ID: "put-key", Method: http.MethodPut, Path: one, Tag: tag, Summary: "Write the value of a key, up to 1 MiB of any type",
			Access: api.Viewer, Data: api.DataWrite, Conditional: true, Media: api.Octets, Answer: client.KeyInfo{}, ETag: api.ETagOfRow, Handle: h.withKeys(h.putKey),
			Query: []api.Param{level, {Name: "ttl", Kind: "string", Doc: "How long the value is kept, such as 30m. By default it does not expire."}, encoding}},
		{ID: "delete-key", Method: http.MethodDelete, Path: one, Tag: tag, Summary: "Delete a key",
			Access: api.Viewer, Data: api.DataWrite, Conditional: true, Status: http.StatusNoContent, Handle: h.withKeys(h.deleteKey), Query: []api.Param{level, encoding}},
		{ID: "list-keys", Method: http.MethodGet, Path: all, Tag: tag, Summary: "List keys and values, sorted by key",
			Access: api.Viewer, Data: api.DataRead, Paged: true, Answer: client.List[client.KeyValue]{}, Handle: h.withKeys(listKeys),
			Query: []api.Param{level, {Name: "prefix", Kind: "string", Doc: "Only keys with this prefix."}}},
		{ID: "get-key-copies", Method: http.MethodGet, Path: "/v1/keyspaces/{keyspace}/copies", Tag: tag, Summary: "Compare a key's value across the replicas of its shard",
			Access: api.Viewer, Data: api.DataRead, Read: true, Answer: client.KeyCopies{}, Handle: h.withKeys(getKeyCopies),
			Query: []api.Param{{Name: "key", Kind: "string", Required: true, Doc: "The key."}}},
		{ID: "get-keyspace-load", Method: http.MethodGet, Path: "/v1/keyspaces/{keyspace}/load", Tag: tag, Summary: "List the size and request rate of a keyspace's shards, highest first",
			Access: api.Viewer, Answer: client.KeyspaceLoad{}, Handle: h.keyspaceLoad,
			Query: []api.Param{
				{Name: "by", Kind: "string", Doc: "The sort order: requests (the default), keys or bytes."},
				{Name: "limit", Kind: "integer", Least: 1, ByDefault: usualTop, Doc: "Maximum number of shards; 20 by default."},
			}},
		{ID: "recover-keyspace", Method: http.MethodPost, Path: "/v1/keyspaces/{keyspace}/recover", Tag: tag, Summary: "Recover shards whose replicas are lost, using the newest remaining data",
			Access: api.Admin, Answer: client.Recovered{}, Handle: h.withKeys(recoverKeyspace),
			Query: []api.Param{{Name: "acceptLoss", Kind: "boolean", Doc: "Recover even if unreachable nodes may hold newer data. A shard without a surviving replica comes back empty."}}},
		{ID: "salvage-stores", Method: http.MethodPost, Path: "/v1/stores/salvage", Tag: tag, Summary: "Report what damaged stores have lost, or accept that loss so that they open",
			Access: api.Admin, Noted: true, Answer: client.Salvage{}, Handle: h.withKeys(salvageStores),
			Query: []api.Param{{Name: "acceptLoss", Kind: "boolean", Doc: "Open the damaged stores without the writes that have no intact copy on any running node. Without it, nothing changes."}}},
	}
}

// withKeys gives a handler the store, and a context that ends with the write timeout. Without a store, the request is refused.
func (h *Handlers) withKeys(handle func(context.Context, *api.Call, Keys) error) api.Handler {
	if h.deps.Keys == nil {
		return func(c *api.Call) error {
			return fsm.Errorf(fsm.Unavailable, "node", c.Node(), "has no store")
		}
	}

	return func(c *api.Call) error {
		if c.Request().Header.Get(client.HeaderIdempotencyKey) != "" {
			return api.InvalidField("request", "", client.HeaderIdempotencyKey, "is not supported for keys; make the write conditional with If-Match")
		}
		ctx, cancel := context.WithTimeout(c.Ctx, h.deps.WriteTimeout)
		defer cancel()
		return handle(ctx, c, h.deps.Keys)
	}
}

// keyAge returns the age of a response that a shard's leader has confirmed, which is 0. A keyspace in which every replica
// accepts writes has no such leader, so it refuses a request that needs one.
func keyAge(ctx context.Context, c *api.Call, keys Keys) (time.Duration, error) {
	k, err := keys.Keyspace(ctx, c.Param("keyspace"))
	if err != nil || !k.Multi() {
		return 0, err
	}
	if level := client.Consistency(c.Query.Get("consistency")); level != "" && level != client.Eventual {
		return 0, fsm.Errorf(fsm.NotOffered, "keyspace", k.Name, "accepts writes on every replica, so it does not support %s consistency", level).
			WithHint("use a keyspace with --replication primary")
	}
	return api.Ageless, nil
}

func errNoKey(key string) error { return fsm.Errorf(fsm.NotFound, "key", key, "does not exist") }

func (h *Handlers) getKey(ctx context.Context, c *api.Call, keys Keys) error {
	maxStale, err := c.Query.Span("maxStale", -1, limits.MaxWait)
	if err != nil {
		return err
	}
	age, err := keyAge(ctx, c, keys)
	if err != nil {
		return err
	}
	if level := client.Consistency(c.Query.Get("consistency")); maxStale < 0 && age == 0 && (level == client.Weak || level == client.Eventual) {
		maxStale = limits.MaxWait
	}
	var v store.Value
	switch {
	case blocksForKey(c):
		v, err = h.awaitKey(c, keys)
	case maxStale < 0:
		v, err = keys.Get(ctx, c.Param("keyspace"), c.Param("key"))
	default:
		v, age, err = keys.GetWeak(ctx, c.Param("keyspace"), c.Param("key"), maxStale)
	}
	if err != nil {
		return err
	}
	c.Complete, c.Stale = true, age
	if v.Revision == 0 {
		return errNoKey(c.Param("key"))
	}
	header := c.Writer().Header()
	c.ETag(v.Revision)
	if !v.Expires.IsZero() {
		header.Set(client.HeaderExpiresAt, v.Expires.Format(time.RFC3339Nano))
	}
	if c.HasTag(v.Revision) {
		return c.Empty(http.StatusNotModified)
	}
	api.MarkAsUserData(c)
	c.Send(http.StatusOK, []string{api.Octets}, v.Value)
	return nil
}

func (h *Handlers) putKey(ctx context.Context, c *api.Call, keys Keys) error {
	ttl := time.Duration(0)
	if v := c.Query.Get("ttl"); c.Query.Has("ttl") {
		var err error
		if ttl, err = time.ParseDuration(v); err != nil || ttl <= 0 {
			return api.InvalidField("query", "", "ttl", "must be a duration above 0, such as 30m")
		}
	}
	release := h.reserveBuffer(ctx, c)
	defer release()

	body, err := c.SmallBody(store.MaxValue, "value")
	if err != nil {
		return err
	}
	condition, err := c.WantedRevision()
	if err != nil {
		return err
	}
	age, err := keyAge(ctx, c, keys)
	if err != nil {
		return err
	}
	v, err := putEncodedKey(ctx, c, keys, body, ttl, condition)
	if err != nil {
		return err
	}
	c.Stale = age
	c.ETag(v.Revision)
	return c.JSON(http.StatusOK, client.KeyInfo{Key: v.Key, Revision: v.Revision, ExpiresAt: v.Expires})
}

func (h *Handlers) deleteKey(ctx context.Context, c *api.Call, keys Keys) error {
	condition, err := c.Condition()
	if err != nil {
		return err
	}
	age, err := keyAge(ctx, c, keys)
	if err != nil {
		return err
	}
	v, err := deleteEncodedKey(ctx, c, keys, condition)
	if err != nil {
		return err
	}
	c.Complete, c.Stale = true, age
	if v.Revision == 0 {
		return errNoKey(c.Param("key"))
	}
	return c.Empty(http.StatusNoContent)
}

func recoverKeyspace(ctx context.Context, c *api.Call, keys Keys) error {
	r, err := keys.Recover(ctx, c.Param("keyspace"), c.Query.Flag("acceptLoss"))
	if err != nil {
		return err
	}
	return c.JSON(http.StatusOK, client.Recovered{Shards: r.Shards, Empty: &r.Empty, Lost: &r.Lost})
}

func listKeys(ctx context.Context, c *api.Call, keys Keys) error {
	p, err := c.Page()
	if err != nil {
		return err
	}
	age, err := keyAge(ctx, c, keys)
	if err != nil {
		return err
	}
	found, more, err := keys.List(ctx, c.Param("keyspace"), c.Query.Get("prefix"), p.After, p.Limit)
	if err != nil {
		return err
	}
	c.Complete, c.Stale = true, age
	out := client.List[client.KeyValue]{Items: []client.KeyValue{}}
	if more {
		out.Next = api.CursorOf(found[len(found)-1].Key)
	}
	for _, v := range found {
		item := client.KeyValue{Key: v.Key, Revision: v.Revision, ExpiresAt: encodableTime(v.Expires)}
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
	return c.JSON(http.StatusOK, out)
}
