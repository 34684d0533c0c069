package keyspaceapi

import (
	"cmp"
	"context"
	"math"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/sharding/ownership/shardload"
)

// usualTop is how many shards a list of the greatest has.
const usualTop = 20

// requestsOver is the time over which the API averages requests, as the store does for its shards.
const requestsOver = 10 * time.Second

// keyspaceLoad responds with the greatest shards. The proxies measure those of owners, and the store all others.
func (h *Handlers) keyspaceLoad(c *api.Call) error {
	by := cmp.Or(c.Query.Get("by"), "requests")
	size, isKnown := shardSizes[by]
	if !isKnown {
		return api.InvalidField("query", "", "by", "must be requests, keys or bytes")
	}
	limit, err := strconv.Atoi(cmp.Or(c.Query.Get("limit"), strconv.Itoa(usualTop)))
	if err != nil || limit < 1 {
		return api.InvalidField("query", "", "limit", "must be a number above 0")
	}

	respond := func(list []client.ShardLoad, silent []string) error {
		c.Complete, c.Stale = true, 0
		return c.JSON(http.StatusOK, greatestShards(list, silent, size, limit))
	}

	s, k, err := api.StateWith(c, findKeyspace)
	if err != nil || k.IsStored() { // the store looks again, in case this node is behind
		return h.withKeys(func(ctx context.Context, c *api.Call, keys Keys) error {
			stored, silent, err := keys.Load(ctx, c.Param("keyspace"))
			if err != nil {
				return err
			}
			return respond(storedLoads(k, stored), silent)
		})(c)
	}

	if by != "requests" {
		return fsm.Errorf(fsm.Conflict, "keyspace", k.Name, "stores its data on the instances of group %s, so its %s are unknown", k.Owners, by).
			WithHint("paceline shard list %s --top requests", k.Name)
	}
	list, silent, err := h.ownedLoads(c, s, k)
	if err != nil {
		return err
	}
	return respond(list, silent)
}

// shardSizes has the measures by which shards can be sorted. It is never changed.
var shardSizes = map[string]func(client.ShardLoad) float64{
	"requests": func(l client.ShardLoad) float64 { return l.Requests },
	"keys":     func(l client.ShardLoad) float64 { return float64(l.Keys) },
	"bytes":    func(l client.ShardLoad) float64 { return float64(l.Bytes) },
}

// greatestShards returns the totals of a list, and its greatest shards that are in use.
func greatestShards(list []client.ShardLoad, silent []string, size func(client.ShardLoad) float64, limit int) client.KeyspaceLoad {
	out := client.KeyspaceLoad{Silent: silent, Shards: []client.ShardLoad{}}
	for _, l := range list {
		if l.Keys == 0 && l.Requests == 0 && l.Used.IsZero() {
			continue
		}
		out.Keys, out.Bytes, out.Requests = out.Keys+l.Keys, out.Bytes+l.Bytes, out.Requests+l.Requests
		out.Shards = append(out.Shards, l)
	}

	slices.SortStableFunc(out.Shards, func(a, b client.ShardLoad) int { return cmp.Compare(size(b), size(a)) })
	out.Shards = out.Shards[:min(limit, len(out.Shards))]
	return out
}

// storedLoads converts the store's loads. k is nil if this node does not know the keyspace yet.
func storedLoads(k *fsm.Keyspace, stored []store.Load) (list []client.ShardLoad) {
	for _, l := range stored {
		load := client.ShardLoad{Shard: l.Shard, Node: l.Node, Keys: l.Keys, Bytes: l.Bytes, Requests: l.Requests, Used: l.Used}
		if k != nil {
			load.Name = k.ShardName(l.Shard)
		}
		list = append(list, load)
	}
	return list
}

// ownedLoads returns the request rate of every shard of a keyspace with owners, and the nodes whose proxies did not report.
func (h *Handlers) ownedLoads(c *api.Call, s *fsm.State, k *fsm.Keyspace) (list []client.ShardLoad, silent []string, err error) {
	if !shardload.IsCounted(s, k) {
		return nil, nil, fsm.Errorf(fsm.Conflict, "keyspace", k.Name, "has no request counts, because group %s does not route by it", k.Owners).
			WithHint("paceline group update %s --route-by-shard %s --shard-key path:N", k.Owners, k.Name)
	}
	if h.deps.ShardLoads == nil {
		return nil, nil, fsm.Errorf(fsm.Unavailable, "node", c.Node(), "cannot collect request counts")
	}

	load := h.deps.ShardLoads.ShardLoads(c.Ctx, s, requestsOver, []string{k.Name})[k.Name]
	for n, v := range s.ViewShards(k) {
		rate := math.Round(load.Rates[n]*100) / 100
		list = append(list, client.ShardLoad{Shard: n, Name: v.Name, Owner: v.Owner, Node: v.Node, Requests: rate})
	}
	return list, load.Silent, nil
}

// ownedShardMap returns the map of a keyspace with owners. It has request rates if the proxies count them.
func (h *Handlers) ownedShardMap(c *api.Call, s *fsm.State, k *fsm.Keyspace, chosen int) *client.ShardMap {
	loads, silent, err := h.ownedLoads(c, s, k)
	if err != nil {
		return shardMap(s, k, nil, chosen)
	}

	use := map[int]*client.ShardUse{}
	for _, l := range loads {
		use[l.Shard] = &client.ShardUse{Requests: l.Requests}
	}
	m := shardMap(s, k, use, chosen)
	m.Silent = silent
	return m
}
