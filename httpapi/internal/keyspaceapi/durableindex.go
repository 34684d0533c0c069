package keyspaceapi

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

// IndexRoutes returns the routes by which operators read the indexes of durable keys, as turns do.
func (h *DurableHandlers) IndexRoutes() []*api.Route {
	const tag, keyspace = "keys", "/v1/keyspaces/{keyspace}"
	selection := []api.Param{
		{Name: "index", Kind: "string", Required: true, Doc: "The name of the index."},
		{Name: "prefix", Kind: "string", Doc: `Only entries whose at begins with this JSON list, such as ["ann"].`},
		{Name: "from", Kind: "string", Doc: "Only entries from this beginning of an at on. It is a JSON list that begins with the prefix."},
		{Name: "before", Kind: "string", Doc: "Only entries before this beginning of an at. It is a JSON list that begins with the prefix."},
	}
	reverse := api.Param{Name: "reverse", Kind: "boolean", Doc: "Begin with the last entry."}
	sum := api.Param{Name: "sum", Kind: "string", Doc: "Also add up this field of the entries' bodies, for at most 100,000 entries."}

	return []*api.Route{
		{ID: "list-durable-indexes", Method: http.MethodGet, Path: keyspace + "/durable-indexes", Tag: tag, Summary: "List the indexes in which a group's durable keys have entries",
			Access: api.Viewer, Data: api.DataRead, Noted: true, Paged: true, Answer: client.List[client.DurableIndex]{}, Handle: h.withDurableData(h.listIndexes)},
		{ID: "list-index-entries", Method: http.MethodGet, Path: keyspace + "/index-entries", Tag: tag, Summary: "List the entries of an index in order",
			Access: api.Viewer, Data: api.DataRead, Noted: true, Paged: true, Answer: client.List[client.IndexEntry]{}, Handle: h.withDurableData(h.listIndexEntries),
			Query: append(slices.Clone(selection), reverse)},
		{ID: "count-index-entries", Method: http.MethodGet, Path: keyspace + "/index-count", Tag: tag, Summary: "Count the entries of an index, and add up a field of their bodies",
			Access: api.Viewer, Data: api.DataRead, Noted: true, Answer: client.IndexCount{}, Handle: h.withDurableData(h.countIndexEntries),
			Query: append(slices.Clone(selection), sum)},
	}
}

func (h *DurableHandlers) listIndexes(ctx context.Context, c *api.Call, data *fsm.Keyspace, p api.Page) error {
	out := client.List[client.DurableIndex]{Items: []client.DurableIndex{}}
	for last := p.After; ; {
		index, err := h.deps.DurableKeys.NextIndex(ctx, data.Durable, last)
		if err != nil {
			return err
		}
		if index == "" {
			break
		}
		if len(out.Items) == p.Limit {
			out.Next = api.CursorOf(last)
			break
		}

		counted, err := h.deps.DurableKeys.ReadIndex(ctx, data.Durable, durablekeys.IndexQuery{Index: index, IsCount: true})
		if err != nil {
			return err
		}
		out.Items = append(out.Items, client.DurableIndex{Name: index, Entries: counted.Count})
		last = index
	}

	c.Complete, c.Stale = true, 0
	return c.JSON(http.StatusOK, out)
}

func (h *DurableHandlers) listIndexEntries(ctx context.Context, c *api.Call, data *fsm.Keyspace, p api.Page) error {
	page, err := h.readIndex(ctx, c, data, durablekeys.IndexQuery{IsReverse: c.Query.Flag("reverse"), Limit: p.Limit, After: p.After})
	if err != nil {
		return err
	}

	out := client.List[client.IndexEntry]{Items: viewIndexEntries(page.Entries)}
	if page.Cursor != "" {
		out.Next = api.CursorOf(page.Cursor)
	}
	return c.JSON(http.StatusOK, out)
}

func (h *DurableHandlers) countIndexEntries(ctx context.Context, c *api.Call, data *fsm.Keyspace, _ api.Page) error {
	page, err := h.readIndex(ctx, c, data, durablekeys.IndexQuery{IsCount: true, Sum: c.Query.Get("sum")})
	if err != nil {
		return err
	}
	return c.JSON(http.StatusOK, client.IndexCount{Count: page.Count, Sum: page.Sum.String()})
}

// readIndex completes a query with the entries that the request selects, and runs it.
func (h *DurableHandlers) readIndex(ctx context.Context, c *api.Call, data *fsm.Keyspace, q durablekeys.IndexQuery) (durablekeys.IndexPage, error) {
	var prefixErr, fromErr, beforeErr error
	q.Index = c.Query.Get("index")
	q.Prefix, prefixErr = listParam(c, "prefix")
	q.From, fromErr = listParam(c, "from")
	q.Before, beforeErr = listParam(c, "before")
	if err := cmp.Or(prefixErr, fromErr, beforeErr); err != nil {
		return durablekeys.IndexPage{}, err
	}

	page, err := h.deps.DurableKeys.ReadIndex(ctx, data.Durable, q)
	if err == nil {
		c.Complete, c.Stale = true, 0
	}
	return page, err
}

// listParam returns a parameter that is a JSON list, or nil if it is not set.
func listParam(c *api.Call, name string) (json.RawMessage, error) {
	text := strings.TrimSpace(c.Query.Get(name))
	switch {
	case text == "":
		return nil, nil
	case text[0] != '[' || !utf8.ValidString(text) || !json.Valid([]byte(text)):
		return nil, fsm.Errorf(fsm.Invalid, "", "", `%s must be a JSON list, such as ["ann", 17]`, name).WithHint("in a shell, put single quotes around the list")
	}
	return json.RawMessage(text), nil
}

func viewIndexEntries(list []durablekeys.IndexEntry) []client.IndexEntry {
	views := make([]client.IndexEntry, len(list))
	for n, e := range list {
		views[n] = client.IndexEntry{Index: e.Index, Key: e.Key, KeyBase64: base64UnlessText(e.Key), At: string(e.At), JSON: string(e.Body)}
	}
	return views
}
