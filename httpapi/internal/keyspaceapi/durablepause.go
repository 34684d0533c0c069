package keyspaceapi

import (
	"context"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

// maxPausedPage bounds a page of paused keys, each of which is read on its own.
const maxPausedPage = 100

// listPaused is [DurableHandlers.listAll] for the paused keys, also those without values and alarm.
func (h *DurableHandlers) listPaused(ctx context.Context, group, prefix string, p api.Page, add func(string, client.DurableKey)) (hasMore bool, err error) {
	keys, hasMore, err := h.deps.DurableKeys.ListPaused(ctx, group, prefix, p.After, min(p.Limit, maxPausedPage))
	if err != nil {
		return false, err
	}

	for _, key := range keys {
		details, err := h.deps.DurableKeys.Inspect(ctx, group, key, durablekeys.Query{Limit: 1})
		if err != nil {
			return false, err
		}
		add(key, viewDurableKey(details.Summary))
	}
	return hasMore, nil
}
