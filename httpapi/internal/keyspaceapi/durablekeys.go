package keyspaceapi

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"maps"
	"net/http"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

// DurableHandlers serves the routes of durable keys. Their data is a keyspace, so it builds on the handlers of keys.
type DurableHandlers struct {
	deps Deps
	keys *Handlers
}

// Durable returns the handlers of durable keys.
func (h *Handlers) Durable() *DurableHandlers { return &DurableHandlers{deps: h.deps, keys: h} }

// KeyRoutes returns the routes by which operators read durable keys. They name the keyspace of the data, which has
// the rights and outlives its group. The key is in the query, because browsers remove "." and ".." from a path.
func (h *DurableHandlers) KeyRoutes() []*api.Route {
	const tag, keyspace = "keys", "/v1/keyspaces/{keyspace}"
	return []*api.Route{
		{ID: "list-durable-keys", Method: http.MethodGet, Path: keyspace + "/durable-keys", Tag: tag, Summary: "List the durable keys in the keyspace GROUP-data, with their alarms",
			Access: api.Viewer, Data: api.DataRead, Noted: true, Paged: true, Answer: client.List[client.DurableKey]{}, Handle: h.withDurableData(h.listDurableKeys),
			Query: []api.Param{
				{Name: "prefix", Kind: "string", Doc: "Only keys with this prefix."},
				{Name: "failing", Kind: "boolean", Doc: "Only keys whose alarms, tasks or sent messages keep failing: of each node, the few that have failed most often."},
				{Name: "paused", Kind: "boolean", Doc: "Only paused keys, also those without values and alarm. It cannot be combined with failing."},
				{Name: "empty", Kind: "boolean", Doc: "Instead, the keys that have no values and no alarm, but receipts or waiting messages."},
			}},
		{ID: "get-durable-key", Method: http.MethodGet, Path: keyspace + "/durable-state", Tag: tag, Summary: "Read the values, the alarm and the index entries of a durable key",
			Access: api.Viewer, Data: api.DataRead, Noted: true, Paged: true, Answer: client.DurableState{}, Handle: h.withDurableData(h.getDurableKey),
			Query: []api.Param{
				{Name: "key", Kind: "string", Required: true, Doc: "The key."},
				{Name: "prefix", Kind: "string", Doc: "Only values whose names have this prefix."},
				{Name: "empty", Kind: "boolean", Doc: "Also respond with a key that has no values and no alarm, instead of 404."},
			}},
		{ID: "count-durable-keys", Method: http.MethodGet, Path: "/v1/durable-counts", Tag: tag, Summary: "Count the durable keys, waiting messages and late alarms of each group",
			Access: api.Viewer, Answer: client.List[client.DurableCounts]{}, Handle: h.countDurableKeys},
		h.busiestRoute(),
	}
}

// countDurableKeys reveals no key. So it needs no right to data and is not in the audit trail, and pages can poll it.
func (h *DurableHandlers) countDurableKeys(c *api.Call) error {
	if h.deps.Counter == nil {
		return api.Unavailable(c.Node() + " has no store")
	}

	reports := diagnosis.RecentReports(h.deps.Evidence(c.Ctx).Reports, c.Cluster().Now())
	out := client.List[client.DurableCounts]{Items: []client.DurableCounts{}}
	for _, census := range h.deps.Counter.CountDurableKeys(c.Ctx) {
		counts := client.DurableCounts{
			Group: census.Group, Keys: census.Keys, Messages: census.Messages, LateAlarms: census.LateAlarms, PausedKeys: census.PausedKeys, Partial: !census.IsComplete,
			Receipts: census.Receipts.Count, ReceiptBytes: census.Receipts.Bytes, MessageBytes: census.MessageBytes, Tasks: census.Tasks,
			IndexEntries: census.IndexEntries.Count, IndexBytes: census.IndexEntries.Bytes,
		}
		counts.FailingAlarms = diagnosis.SumWork(reports, census.Group, durablekeys.KindAlarm).Failing
		counts.FailingMessages = diagnosis.SumWork(reports, census.Group, durablekeys.KindMessage).Failing
		out.Items = append(out.Items, counts)
	}
	return c.JSON(http.StatusOK, out)
}

// withDurableData gives a handler the keyspace of the path, which stores durable keys, and the requested page.
func (h *DurableHandlers) withDurableData(handle func(ctx context.Context, c *api.Call, data *fsm.Keyspace, p api.Page) error) api.Handler {
	if h.deps.DurableKeys == nil {
		return func(c *api.Call) error { return fsm.Errorf(fsm.Unavailable, "node", c.Node(), "has no store") }
	}

	return h.keys.withKeys(func(ctx context.Context, c *api.Call, keys Keys) error {
		p, err := c.Page()
		if err != nil {
			return err
		}

		k, err := keys.Keyspace(ctx, c.Param("keyspace"))
		if err != nil {
			return err
		}
		if err := checkDurableData(k); err != nil {
			return err
		}
		return handle(ctx, c, k, p)
	})
}

func checkDurableData(k *fsm.Keyspace) error {
	if !k.IsDurableData() || k.Staged != nil {
		return fsm.Errorf(fsm.Invalid, "keyspace", k.Name, "does not store durable keys").WithHint("list its keys with: paceline kv list %s", k.Name)
	}
	return nil
}

func (h *DurableHandlers) listDurableKeys(ctx context.Context, c *api.Call, data *fsm.Keyspace, p api.Page) error {
	if c.Query.Flag("empty") {
		return h.listEmpty(ctx, c, data, p)
	}

	list := h.listAll
	if c.Query.Flag("failing") {
		list = h.listFailing
	}
	if c.Query.Flag("paused") {
		list = h.listPaused
	}
	if c.Query.Flag("paused") && c.Query.Flag("failing") {
		return fsm.Errorf(fsm.Invalid, "", "", "paused cannot be combined with failing")
	}

	out := client.List[client.DurableKey]{Items: []client.DurableKey{}}
	var keys []string
	hasMore, err := list(ctx, data.Durable, c.Query.Get("prefix"), p, func(key string, view client.DurableKey) {
		out.Items = append(out.Items, view)
		keys = append(keys, key)
	})
	if err == nil && !c.Query.Flag("failing") && !c.Query.Flag("paused") {
		err = h.addSizes(ctx, data, keys, out.Items)
	}
	if err != nil {
		return err
	}
	if hasMore && len(keys) > 0 {
		out.Next = api.CursorOf(keys[len(keys)-1])
	}

	c.Complete, c.Stale = true, 0
	return c.JSON(http.StatusOK, out)
}

// listAll passes a page of a group's keys to add.
func (h *DurableHandlers) listAll(ctx context.Context, group, prefix string, p api.Page, add func(string, client.DurableKey)) (hasMore bool, err error) {
	found, hasMore, err := h.deps.DurableKeys.List(ctx, group, prefix, p.After, p.Limit)
	for _, s := range found {
		add(s.Key, viewDurableKey(s))
	}
	return hasMore, err
}

// listFailing is [DurableHandlers.listAll] for the keys that the nodes report. A scan would have to read all keys.
func (h *DurableHandlers) listFailing(ctx context.Context, group, prefix string, p api.Page, add func(string, client.DurableKey)) (hasMore bool, err error) {
	reported := h.reportedKeys(ctx, group)
	added := 0
	for _, key := range slices.Sorted(maps.Keys(reported)) {
		if key <= p.After || !strings.HasPrefix(key, prefix) {
			continue
		}
		if added == p.Limit {
			return true, nil
		}

		details, err := h.deps.DurableKeys.Inspect(ctx, group, key, durablekeys.Query{Limit: 1})
		if err != nil {
			return false, err
		}

		view := viewDurableKey(details.Summary)
		if len(reported[key]) > 0 {
			view.Outbox = &client.DurableOutbox{Failing: viewFailingMessages(reported[key])}
		}
		if details.Alarm.Failures > 0 || view.Outbox != nil || view.Tasks > 0 || view.Listeners > 0 { // else its alarm has succeeded since the report
			add(key, view)
			added++
		}
	}
	return false, nil
}

// reportedKeys returns the keys with failing alarms, tasks or closing turns, and the senders of failing messages with those messages.
func (h *DurableHandlers) reportedKeys(ctx context.Context, group string) map[string][]diagnosis.FailingMessage {
	reported := map[string][]diagnosis.FailingMessage{}
	reports := slices.Collect(maps.Values(h.deps.Evidence(ctx).Reports))
	for _, kind := range []string{durablekeys.KindAlarm, durablekeys.KindTask, durablekeys.KindClose} {
		for _, key := range diagnosis.SumWork(reports, group, kind).Keys {
			reported[string(key)] = nil
		}
	}

	for _, m := range diagnosis.SumWork(reports, group, durablekeys.KindMessage).Examples {
		reported[string(m.From)] = append(reported[string(m.From)], m)
	}
	return reported
}

// viewFailingMessages sorts a sender's messages by receiver. If two nodes report one after its shard has moved, the newer counts.
func viewFailingMessages(list []diagnosis.FailingMessage) (views []client.FailingMessage) {
	slices.SortFunc(list, func(a, b diagnosis.FailingMessage) int {
		return cmp.Or(cmp.Compare(a.ToGroup, b.ToGroup), bytes.Compare(a.To, b.To), b.NextTry.Compare(a.NextTry))
	})

	for _, m := range slices.CompactFunc(list, func(a, b diagnosis.FailingMessage) bool { return a.ToGroup == b.ToGroup && bytes.Equal(a.To, b.To) }) {
		views = append(views, client.FailingMessage{
			ToGroup: m.ToGroup, To: string(m.To), ToBase64: base64UnlessText(string(m.To)),
			Due: m.Due.UTC(), NextTry: m.NextTry.UTC(), Failures: m.Failures, LastError: m.Error,
		})
	}
	return views
}

func base64UnlessText(key string) string {
	if utf8.ValidString(key) {
		return ""
	}
	return base64.StdEncoding.EncodeToString([]byte(key))
}

func (h *DurableHandlers) getDurableKey(ctx context.Context, c *api.Call, data *fsm.Keyspace, p api.Page) error {
	key := c.Query.Get("key")
	if key == "" || len(key) > durablekeys.MaxKey {
		return fsm.Errorf(fsm.Invalid, "key", "", "has %d bytes; 1 to %d are allowed", len(key), durablekeys.MaxKey)
	}

	details, err := h.deps.DurableKeys.Inspect(ctx, data.Durable, key, durablekeys.Query{Prefix: c.Query.Get("prefix"), After: p.After, Limit: p.Limit})
	if err != nil {
		return err
	}

	c.Complete, c.Stale = true, 0
	out := client.DurableState{DurableKey: viewDurableKey(details.Summary), Values: []client.DurableValue{}, Index: viewIndexEntries(details.Index)}
	if p.After == "" {
		if err := h.addSizesOfKey(ctx, data, key, &out.DurableKey); err != nil {
			return err
		}
	}
	if out.Count == 0 && out.Alarm == nil && !out.Paused && out.Tasks == 0 && out.Listeners == 0 && !c.Query.Flag("empty") {
		return errEmptyKey(key, &out.DurableKey)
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
	view := client.DurableKey{
		Key: s.Key, KeyBase64: base64UnlessText(s.Key), Revision: s.Revision, Count: s.Count, Bytes: s.Bytes,
		Paused: s.IsPaused, Tasks: s.Tasks, Listeners: s.Listeners,
	}
	if (s.IsPaused || s.Tasks > 0 || s.Listeners > 0) && s.Count == 0 && s.Alarm.ID == 0 {
		view.Revision = 0 // as for any key that does not exist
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
