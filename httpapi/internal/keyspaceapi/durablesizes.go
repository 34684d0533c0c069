package keyspaceapi

import (
	"context"
	"fmt"
	"net/http"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// This file has the receipts and waiting messages of durable keys: their sizes, and the route that drops stored responses.

// addSizes gives views the sizes of their keys, which are in the order of a list, if this node has a store.
func (h *DurableHandlers) addSizes(ctx context.Context, data *fsm.Keyspace, keys []string, views []client.DurableKey) error {
	if len(keys) == 0 || h.deps.Repairs == nil {
		return nil
	}

	// The limit leaves room for keys that were created since the list.
	span := durablekeys.KeyRange{First: keys[0], Last: keys[len(keys)-1], Only: durablekeys.NonEmptyKeys}
	found, _, err := h.deps.Repairs.Measure(ctx, data, span, len(keys)+durablekeys.MaxReadValues)

	byKey := map[string]durablekeys.Sizes{}
	for _, k := range found {
		byKey[k.Key] = k.Sizes
	}
	for n, key := range keys {
		setSizes(&views[n], byKey[key])
	}
	return err
}

// addSizesOfKey is [DurableHandlers.addSizes] for one key, which may have neither values nor an alarm.
func (h *DurableHandlers) addSizesOfKey(ctx context.Context, data *fsm.Keyspace, key string, view *client.DurableKey) error {
	if h.deps.Repairs == nil {
		return nil
	}

	found, _, err := h.deps.Repairs.Measure(ctx, data, durablekeys.KeyRange{Prefix: key, First: key, Last: key}, 1)
	if len(found) > 0 {
		setSizes(view, found[0].Sizes)
	}
	return err
}

func setSizes(view *client.DurableKey, s durablekeys.Sizes) {
	view.Receipts, view.ReceiptBytes = s.Receipts.Count, s.Receipts.Bytes
	view.Deferred = s.Deferred
	view.Messages, view.MessageBytes = s.Messages.Count, s.Messages.Bytes
}

// listEmpty lists the keys that have nothing but receipts or waiting messages.
func (h *DurableHandlers) listEmpty(ctx context.Context, c *api.Call, data *fsm.Keyspace, p api.Page) error {
	if c.Query.Flag("failing") || c.Query.Flag("paused") {
		return api.InvalidField("request", "", "empty", "cannot be combined with failing or paused")
	}
	if err := h.checkRepairs(c); err != nil {
		return err
	}

	keys := durablekeys.KeyRange{Prefix: c.Query.Get("prefix"), After: p.After, Only: durablekeys.EmptyKeys}
	found, hasMore, err := h.deps.Repairs.Measure(ctx, data, keys, p.Limit)
	if err != nil {
		return err
	}

	out := client.List[client.DurableKey]{Items: make([]client.DurableKey, len(found))}
	for n, k := range found {
		out.Items[n] = viewDurableKey(durablekeys.Summary{Key: k.Key})
		setSizes(&out.Items[n], k.Sizes)
	}
	if hasMore {
		out.Next = api.CursorOf(found[len(found)-1].Key)
	}

	c.Complete, c.Stale = true, 0
	return c.JSON(http.StatusOK, out)
}

// errEmptyKey is the error for a key that has no values and no alarm. It names what else the key has.
func errEmptyKey(key string, view *client.DurableKey) error {
	rest := ""
	if view.Receipts > 0 || view.Messages > 0 {
		rest = fmt.Sprintf(", only %s (%s) and %s (%s)", format.Count(view.Receipts, "receipt"), format.Bytes(int64(view.ReceiptBytes)),
			format.Count(view.Messages, "waiting message"), format.Bytes(int64(view.MessageBytes)))
	}
	return fsm.Errorf(fsm.NotFound, "key", key, "has no values and no alarm%s", rest)
}

func (h *DurableHandlers) dropResponses(c *api.Call) error {
	data, err := h.dataToRepair(c)
	if err != nil {
		return err
	}
	if err := h.checkRepairs(c); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(c.Ctx, repairTimeout)
	defer cancel()

	c.NoteAhead()
	dropped, err := h.deps.Repairs.DropResponses(ctx, data)
	if err != nil {
		return fsm.Errorf(fsm.UnknownOutcome, "group", data.Durable, "may still have stored responses, after %d were dropped: %s", dropped.Count, durablekeys.MessageOf(err)).
			WithHint("it is safe to repeat this")
	}
	return c.JSON(http.StatusOK, client.DroppedResponses{Responses: dropped.Count, Bytes: dropped.Bytes})
}
