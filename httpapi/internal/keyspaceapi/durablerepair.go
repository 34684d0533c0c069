package keyspaceapi

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/internal/limits"
)

const (
	// maxRepairBody holds a part in which each byte has become an escape of six.
	maxRepairBody = 8 << 20
	// repairTimeout bounds a batch of repairs, with the deletion of their old values.
	repairTimeout = time.Minute
)

// RepairRoutes returns the routes by which operators repair durable keys (ADR 130).
func (h *DurableHandlers) RepairRoutes() []*api.Route {
	const tag, keyspace = "keys", "/v1/keyspaces/{keyspace}"
	return []*api.Route{
		{ID: "change-durable-keys", Method: http.MethodPost, Path: keyspace + "/durable-changes", Tag: tag,
			Summary: "Change the values, alarms or messages of up to 256 durable keys, each of which succeeds or fails on its own",
			Access:  api.Deployer, Data: api.DataWrite, Noted: true, MaxBody: maxRepairBody,
			Body: client.DurableChanges{}, Answer: client.List[client.DurableChangeResult]{}, Handle: h.changeDurableKeys},
		{ID: "drop-durable-responses", Method: http.MethodDelete, Path: keyspace + "/durable-responses", Tag: tag,
			Summary: "Drop the headers and bodies of the responses that are stored for Idempotency-Keys; a repeat then gets only its status",
			Access:  api.Deployer, Data: api.DataWrite, Noted: true, Answer: client.DroppedResponses{}, Handle: h.dropResponses},
		{ID: "list-durable-messages", Method: http.MethodGet, Path: keyspace + "/durable-messages", Tag: tag, Summary: "List the waiting messages that a durable key has sent",
			Access: api.Viewer, Data: api.DataRead, Noted: true, Paged: true, Answer: client.List[client.DurableMessage]{}, Handle: h.withDurableData(h.listDurableMessages),
			Query: []api.Param{{Name: "key", Kind: "string", Required: true, Doc: "The sender's key."}}},
		{ID: "list-durable-tasks", Method: http.MethodGet, Path: keyspace + "/durable-tasks", Tag: tag, Summary: "List the tasks whose results have not taken effect yet, by key and ID",
			Access: api.Viewer, Data: api.DataRead, Noted: true, Paged: true, Answer: client.List[client.DurableTask]{}, Handle: h.withDurableData(h.listDurableTasks),
			Query: []api.Param{{Name: "key", Kind: "string", Doc: "Only the tasks of this key. Without it, a page has the tasks of at most 100 keys."}}},
		{ID: "list-durable-backlogs", Method: http.MethodGet, Path: keyspace + "/durable-backlogs", Tag: tag,
			Summary: "List the durable keys with the most unfinished tasks",
			Access:  api.Viewer, Data: api.DataRead, Noted: true, Answer: client.List[client.DurableBacklog]{}, Handle: h.withDurableData(h.listDurableBacklogs),
			Query: []api.Param{{Name: "limit", Kind: "integer", Least: 1, Most: limits.MaxPage, ByDefault: limits.DefaultPage, Doc: "How many keys to list, up to 1,000; 100 by default."}}},
		{ID: "export-durable-keys", Method: http.MethodGet, Path: keyspace + "/durable-export", Tag: tag,
			Summary: "Stream durable keys with their values, index entries and alarms, each key at one moment, as one JSON object per line",
			Access:  api.Viewer, Data: api.DataRead, Noted: true, Stream: true, Answer: client.DurableExportPage{}, Produces: api.TypeJSONLines, Handle: h.keys.withKeys(h.exportDurableKeys),
			Query: []api.Param{{Name: "prefix", Kind: "string", Doc: "Only keys with this prefix."}}},
	}
}

// dataToRepair returns the keyspace of the path, if the caller may change its durable keys. No command checks the caller
// again, so this asks the newest state.
func (h *DurableHandlers) dataToRepair(c *api.Call) (*fsm.Keyspace, error) {
	st, err := c.StrongState()
	if err != nil {
		return nil, err
	}
	if err := c.Admit(); err != nil {
		return nil, err
	}

	k, err := st.Keyspaces.Lookup(c.Param("keyspace"))
	if err != nil {
		return nil, err
	}
	if err := checkDurableData(k); err != nil {
		return nil, err
	}
	if err := st.CheckReach(c.Caller, fsm.Ref{Kind: fsm.KindGroup, Name: k.Durable}); err != nil {
		return nil, err
	}
	return k, h.checkRepairs(c)
}

func (h *DurableHandlers) checkRepairs(c *api.Call) error {
	if h.deps.Repairs == nil {
		return api.Unavailable(c.Node() + " has no store")
	}
	return nil
}

func (h *DurableHandlers) changeDurableKeys(c *api.Call) error {
	ctx, cancel := context.WithTimeout(c.Ctx, repairTimeout)
	defer cancel()

	release := h.keys.reserveBuffer(ctx, c)
	defer release()

	var batch client.DurableChanges
	if err := c.Body(&batch, nil); err != nil {
		return err
	}
	repairs, err := repairsOf(batch.Items, cmp.Or(c.Request().Header.Get(client.HeaderIdempotencyKey), rand.Text()))
	if err != nil {
		return err
	}
	data, err := h.dataToRepair(c)
	if err != nil {
		return err
	}

	c.NoteAhead()
	out := client.List[client.DurableChangeResult]{}
	for _, r := range h.deps.Repairs.Repair(ctx, data, repairs) {
		result := client.DurableChangeResult{Revision: r.Revision, Messages: r.Messages, HasMore: r.HasMore}
		if r.Err != nil {
			result.Problem = c.Problem(r.Err)
		}
		out.Items = append(out.Items, result)
	}
	return c.JSON(http.StatusOK, out)
}

// repairsOf decodes a batch. request names it, for the changes that have no ID.
func repairsOf(items []client.DurableChange, request string) ([]durablekeys.Repair, error) {
	if len(items) == 0 || len(items) > durablekeys.MaxRepairs {
		return nil, api.InvalidField("body", "", "items", fmt.Sprintf("must have 1 to %d changes", durablekeys.MaxRepairs))
	}

	sum := sha256.Sum256([]byte(request))
	repairs := make([]durablekeys.Repair, len(items))
	seen := map[string]bool{}
	for n, item := range items {
		key, keyErr := textOrBase64(item.Key, item.KeyBase64)
		to, toErr := textOrBase64(item.To, item.ToBase64)
		switch {
		case keyErr != nil:
			return nil, api.InvalidField("body", "", fmt.Sprintf("items.%d.keyBase64", n), "must be base64")
		case toErr != nil:
			return nil, api.InvalidField("body", "", fmt.Sprintf("items.%d.toBase64", n), "must be base64")
		case seen[key]:
			return nil, api.InvalidField("body", "", fmt.Sprintf("items.%d.key", n), "is in the batch twice")
		}
		seen[key] = true

		repairs[n] = durablekeys.Repair{
			Key: key, Action: durablekeys.Action(item.Action), ID: cmp.Or(item.ID, hex.EncodeToString(sum[:16])), IfRevision: item.IfRevision,
			Values: valuesOf(item.Values), Index: indexEntriesOf(item.Index), Part: item.Part, Alarm: item.Alarm,
			ToGroup: item.ToGroup, To: to, Message: item.Message,
		}
	}
	return repairs, nil
}

func textOrBase64(text, encoded string) (string, error) {
	if encoded == "" {
		return text, nil
	}
	raw, err := base64.StdEncoding.DecodeString(encoded)
	return string(raw), err
}

func valuesOf(views []client.DurableValue) []durablekeys.Value {
	values := make([]durablekeys.Value, len(views))
	for n, v := range views {
		values[n].Name = v.Name
		if v.JSON != "" {
			values[n].JSON = []byte(v.JSON)
		}
	}
	return values
}

func indexEntriesOf(views []client.IndexEntry) (list []durablekeys.IndexEntry) {
	for _, e := range views {
		list = append(list, durablekeys.IndexEntry{Index: e.Index, At: []byte(e.At), Body: []byte(e.JSON)})
	}
	return list
}

func (h *DurableHandlers) listDurableMessages(ctx context.Context, c *api.Call, data *fsm.Keyspace, p api.Page) error {
	key := c.Query.Get("key")
	if err := cmp.Or(durablekeys.CheckKey(key), h.checkRepairs(c)); err != nil {
		return err
	}
	list, next, err := h.deps.Repairs.Messages(ctx, data, key, p.After, p.Limit)
	if err != nil {
		return err
	}

	out := client.List[client.DurableMessage]{Items: []client.DurableMessage{}}
	for _, m := range list {
		out.Items = append(out.Items, client.DurableMessage{
			ID: m.ID, ToGroup: m.ToGroup, To: m.To, ToBase64: base64UnlessText(m.To), JSON: m.JSON,
			Due: m.Due, Failures: m.Failures, LastError: m.LastError, NextTry: m.NextTry,
		})
	}
	if next != "" {
		out.Next = api.CursorOf(next)
	}

	c.Complete, c.Stale = true, 0
	return c.JSON(http.StatusOK, out)
}
