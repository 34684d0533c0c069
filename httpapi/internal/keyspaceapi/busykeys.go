package keyspaceapi

import (
	"context"
	"net/http"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/internal/limits"
)

const defaultBusiest = 10

func (h *DurableHandlers) busiestRoute() *api.Route {
	return &api.Route{
		ID: "rank-durable-keys", Method: http.MethodGet, Path: "/v1/keyspaces/{keyspace}/durable-busiest", Tag: "keys",
		Summary: "Rank the durable keys by their recent turns or waiting time",
		Access:  api.Viewer, Data: api.DataRead, Noted: true, Answer: client.BusyKeys{}, Handle: h.withDurableData(h.rankDurableKeys),
		Query: []api.Param{
			{Name: "by", Kind: "string", Enum: []string{"turns", "waiting"}, ByDefault: "turns", Doc: "What ranks the keys."},
			{Name: "prefix", Kind: "string", Doc: "Only keys with this prefix."},
			{Name: "limit", Kind: "integer", Least: 1, Most: limits.MaxPage, ByDefault: defaultBusiest, Doc: "The maximum number of keys, from 1 to 1000; 10 by default."},
		},
	}
}

func (h *DurableHandlers) rankDurableKeys(ctx context.Context, c *api.Call, data *fsm.Keyspace, _ api.Page) error {
	if h.deps.Ranker == nil {
		return api.Unavailable(c.Node() + " cannot rank durable keys")
	}

	keys, missing := h.deps.Ranker.Busiest(ctx, durablekeys.LoadQuery{
		Group: data.Durable, Prefix: []byte(c.Query.Get("prefix")), ByWaiting: c.Query.Get("by") == "waiting", Limit: c.Query.Number("limit", defaultBusiest),
	})
	out := client.BusyKeys{Keys: []client.BusyKey{}, MissingNodes: missing}
	for _, k := range keys {
		key := string(k.Key)
		out.Keys = append(out.Keys, client.BusyKey{Key: key, KeyBase64: base64UnlessText(key), Turns: k.Turns, WaitedSeconds: k.Waited.Seconds(), Queued: k.Queued})
	}
	return c.JSON(http.StatusOK, out)
}
