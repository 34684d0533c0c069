package keyspaceapi

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/sharding"
)

// The bounds of a [client.ShardMap].
const (
	mapParts   = 128
	mapBusiest = 8
	mapMoves   = 20
)

func (h *Handlers) getShardMap(c *api.Call) error {
	s, k, err := api.StateWith(c, findKeyspace)
	if err != nil {
		return err
	}
	chosen := -1
	if v := c.Query.Get("shard"); v != "" {
		if chosen, err = strconv.Atoi(v); err != nil || chosen < 0 || chosen >= k.Shards {
			return api.InvalidField("query", "", "shard", "must be a number from 0 to "+strconv.Itoa(k.Shards-1))
		}
	}
	if k.HasOwners() {
		return c.JSON(http.StatusOK, h.ownedShardMap(c, s, k, chosen))
	}
	if h.deps.Keys == nil {
		return c.JSON(http.StatusOK, shardMap(s, k, nil, chosen))
	}
	ctx, cancel := context.WithTimeout(c.Ctx, behindTimeout)
	defer cancel()
	loads, silent, err := h.deps.Keys.Load(ctx, k.Name)
	if err != nil {
		return err
	}
	use := map[int]*client.ShardUse{}
	for _, l := range loads {
		use[l.Shard] = &client.ShardUse{Keys: l.Keys, Bytes: l.Bytes, Requests: l.Requests, Used: l.Used}
	}
	m := shardMap(s, k, use, chosen)
	m.Silent = slices.DeleteFunc(silent, func(node string) bool { return node == "none" })
	addProgress(c.Ctx, h.deps.Keys, k, m.Moves)
	return c.JSON(http.StatusOK, m)
}

// shardMap folds the shards of a keyspace into parts. It lists the part of the chosen shard, or the busiest shards if that is -1.
func shardMap(s *fsm.State, k *fsm.Keyspace, use map[int]*client.ShardUse, chosen int) *client.ShardMap {
	m := &client.ShardMap{Shards: []client.LoadedShard{}, Moves: []client.ShardMove{}}
	width := (k.Shards + mapParts - 1) / mapParts
	for n, v := range s.ViewShards(k) {
		if n%width == 0 {
			m.Parts = append(m.Parts, client.ShardRun{First: n, Last: min(n+width, k.Shards) - 1, FirstSlot: v.FirstSlot, States: map[string]int{}, Owners: map[string]int{}})
		}
		part, u := &m.Parts[n/width], use[n]
		part.LastSlot = v.LastSlot
		part.States[v.State]++
		if owner := cmp.Or(v.Owner, v.Node); owner != "" && !k.Multi() {
			part.Owners[owner]++
		}
		if u != nil {
			part.Measured++
			part.Use = client.ShardUse{Keys: part.Use.Keys + u.Keys, Bytes: part.Use.Bytes + u.Bytes, Requests: part.Use.Requests + u.Requests, Used: api.Latest(part.Use.Used, u.Used)}
		}
		shard := client.LoadedShard{ShardView: *v, Use: u}
		if part.First <= chosen && chosen <= part.Last || chosen < 0 && u != nil && (u.Keys > 0 || u.Requests > 0) {
			m.Shards = append(m.Shards, shard)
		}
		if v.State == fsm.ShardMoving || v.State == fsm.ShardReleasing || v.State == fsm.ShardShort && len(newNodes(v)) > 0 {
			if m.Moving++; m.Moving <= mapMoves {
				m.Moves = append(m.Moves, client.ShardMove{LoadedShard: shard, Copied: map[string]int{}})
			}
		}
	}
	if chosen < 0 {
		slices.SortStableFunc(m.Shards, func(a, b client.LoadedShard) int {
			return cmp.Or(cmp.Compare(b.Use.Requests, a.Use.Requests), b.Use.Bytes-a.Use.Bytes)
		})
		m.Shards = m.Shards[:min(mapBusiest, len(m.Shards))]
	}
	return m
}

// newNodes returns the nodes that should have a shard and are not in sync yet.
func newNodes(v *fsm.ShardView) []string {
	return slices.DeleteFunc(slices.Clone(v.Target), func(node string) bool { return slices.Contains(v.InSync, node) })
}

// addProgress asks the new nodes of moving shards how many keys they have.
func addProgress(ctx context.Context, keys Keys, k *fsm.Keyspace, moves []client.ShardMove) {
	ask := map[string][]int{}
	for _, m := range moves {
		for _, node := range newNodes(&m.ShardView) {
			ask[node] = append(ask[node], m.Shard)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, behindTimeout)
	defer cancel()
	for node, copies := range keys.Copies(ctx, k, ask, "") {
		for _, m := range moves {
			if slices.Contains(ask[node], m.Shard) {
				m.Copied[node] = copies[m.Shard].Keys
			}
		}
	}
}

func getKeyCopies(ctx context.Context, c *api.Call, keys Keys) error {
	s, k, err := api.StateWith(c, findKeyspace)
	if err != nil {
		return err
	}
	if _, err := keys.Keyspace(ctx, k.Name); err != nil { // instances may keep its data
		return err
	}
	key := c.Query.Get("key")
	n, err := sharding.ShardOf(k, key)
	if err != nil {
		return err
	}
	out := client.KeyCopies{ShardView: *s.ViewShardAt(k, n), Copies: map[string]client.KeyCopy{}}
	ask := map[string][]int{}
	for _, node := range slices.Concat(out.InSync, out.Target) {
		ask[node] = []int{n}
	}
	ctx, stop := context.WithTimeout(c.Ctx, behindTimeout)
	defer stop()
	for node, copies := range keys.Copies(ctx, k, ask, key) {
		if v, known := copies[n]; v.Revision != 0 {
			out.Copies[node] = client.KeyCopy{Revision: strconv.FormatUint(v.Revision, 10), Bytes: v.Size, Preview: strings.ToValidUTF8(string(v.Preview), "\uFFFD")}
		} else if known {
			out.Copies[node] = client.KeyCopy{}
		}
	}
	return c.JSON(http.StatusOK, out)
}
