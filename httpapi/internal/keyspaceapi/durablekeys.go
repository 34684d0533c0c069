package keyspaceapi

import (
	"context"
	"encoding/base64"
	"net/http"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/internal/durablekeys"
)

// DurableKeyRoutes returns the routes by which operators read durable keys. They name the keyspace of the data, which has
// the rights and outlives its group. The key is in the query, because browsers remove "." and ".." from a path.
func (h *Handlers) DurableKeyRoutes() []*api.Route {
	const tag, keyspace = "keys", "/v1/keyspaces/{keyspace}"
	return []*api.Route{
		{ID: "list-durable-keys", Method: http.MethodGet, Path: keyspace + "/durable-keys", Tag: tag, Summary: "List the durable keys in the keyspace GROUP-data, with their alarms",
			Access: api.Viewer, Data: api.DataRead, Noted: true, Paged: true, Answer: client.List[client.DurableKey]{}, Handle: h.withDurableGroup(h.listDurableKeys),
			Query: []api.Param{
				{Name: "prefix", Kind: "string", Doc: "Only keys with this prefix."},
				{Name: "failing", Kind: "boolean", Doc: "Only keys whose alarms keep failing: of each node, the few that have failed most often."},
			}},
		{ID: "get-durable-key", Method: http.MethodGet, Path: keyspace + "/durable-state", Tag: tag, Summary: "Read the values and the alarm of a durable key",
			Access: api.Viewer, Data: api.DataRead, Noted: true, Paged: true, Answer: client.DurableState{}, Handle: h.withDurableGroup(h.getDurableKey),
			Query: []api.Param{
				{Name: "key", Kind: "string", Required: true, Doc: "The key."},
				{Name: "prefix", Kind: "string", Doc: "Only values whose names have this prefix."},
			}},
	}
}

// withDurableGroup gives a handler the group whose durable keys the keyspace of the path stores, and the requested page.
func (h *Handlers) withDurableGroup(handle func(ctx context.Context, c *api.Call, group string, p api.Page) error) api.Handler {
	if h.deps.DurableKeys == nil {
		return func(c *api.Call) error { return fsm.Errorf(fsm.Unavailable, "node", c.Node(), "has no store") }
	}

	return h.withKeys(func(ctx context.Context, c *api.Call, keys Keys) error {
		p, err := c.Page()
		if err != nil {
			return err
		}

		k, err := keys.Keyspace(ctx, c.Param("keyspace"))
		if err != nil {
			return err
		}
		if !k.IsDurable() || k.Staged != nil {
			return fsm.Errorf(fsm.Invalid, "keyspace", k.Name, "does not store durable keys").WithHint("list its keys with: paceline kv list %s", k.Name)
		}
		return handle(ctx, c, k.Durable, p)
	})
}

func (h *Handlers) listDurableKeys(ctx context.Context, c *api.Call, group string, p api.Page) error {
	list := h.deps.DurableKeys.List
	if c.Query.Flag("failing") {
		list = h.listFailing
	}

	found, hasMore, err := list(ctx, group, c.Query.Get("prefix"), p.After, p.Limit)
	if err != nil {
		return err
	}

	out := client.List[client.DurableKey]{Items: []client.DurableKey{}}
	for _, key := range found {
		out.Items = append(out.Items, viewDurableKey(key))
	}
	if hasMore && len(found) > 0 {
		out.Next = api.CursorOf(found[len(found)-1].Key)
	}

	c.Complete, c.Stale = true, 0
	return c.JSON(http.StatusOK, out)
}

// listFailing is [durablekeys.Inspector.List] for the keys that the nodes report. A scan would have to read all keys.
func (h *Handlers) listFailing(ctx context.Context, group, prefix, after string, limit int) (found []durablekeys.Summary, hasMore bool, err error) {
	var keys []string
	for _, report := range h.deps.Evidence(ctx).Reports {
		for _, key := range report.FailingAlarms[group].Keys {
			keys = append(keys, string(key))
		}
	}
	slices.Sort(keys)

	for _, key := range slices.Compact(keys) {
		if key <= after || !strings.HasPrefix(key, prefix) {
			continue
		}
		if len(found) == limit {
			return found, true, nil
		}

		details, err := h.deps.DurableKeys.Inspect(ctx, group, key, durablekeys.Query{Limit: 1})
		if err != nil {
			return nil, false, err
		}
		if details.Alarm.Failures > 0 { // else it has succeeded since the report
			found = append(found, details.Summary)
		}
	}
	return found, false, nil
}

func (h *Handlers) getDurableKey(ctx context.Context, c *api.Call, group string, p api.Page) error {
	key := c.Query.Get("key")
	if key == "" || len(key) > durablekeys.MaxKey {
		return fsm.Errorf(fsm.Invalid, "key", "", "has %d bytes; 1 to %d are allowed", len(key), durablekeys.MaxKey)
	}

	details, err := h.deps.DurableKeys.Inspect(ctx, group, key, durablekeys.Query{Prefix: c.Query.Get("prefix"), After: p.After, Limit: p.Limit})
	if err != nil {
		return err
	}

	c.Complete, c.Stale = true, 0
	out := client.DurableState{DurableKey: viewDurableKey(details.Summary), Values: []client.DurableValue{}}
	if out.Count == 0 && out.Alarm == nil {
		return fsm.Errorf(fsm.NotFound, "key", key, "has no values and no alarm")
	}

	for _, v := range details.Values {
		out.Values = append(out.Values, client.DurableValue{Name: v.Name, JSON: string(v.JSON)})
	}
	if details.HasMore && len(out.Values) > 0 {
		out.Next = api.CursorOf(out.Values[len(out.Values)-1].Name)
	}
	return c.JSON(http.StatusOK, out)
}

func viewDurableKey(s durablekeys.Summary) client.DurableKey {
	view := client.DurableKey{Key: s.Key, Revision: s.Revision, Count: s.Count, Bytes: s.Bytes}
	if !utf8.ValidString(s.Key) {
		view.KeyBase64 = base64.StdEncoding.EncodeToString([]byte(s.Key))
	}
	if s.Alarm.ID == 0 {
		return view
	}

	view.Alarm = &client.DurableAlarm{At: s.Alarm.At.UTC(), Failures: s.Alarm.Failures}
	if s.Alarm.Failures > 0 {
		view.Alarm.LastError = durablekeys.DescribeFailure(s.Alarm.LastStatus)
	}
	if durablekeys.IsHTTPStatus(s.Alarm.LastStatus) {
		view.Alarm.LastStatus = s.Alarm.LastStatus
	}
	if s.Alarm.IsRinging {
		view.Alarm.NextTry = s.Alarm.NextTry.UTC()
	}
	return view
}
