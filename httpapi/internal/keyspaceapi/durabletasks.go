package keyspaceapi

import (
	"cmp"
	"context"
	"net/http"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

func (h *DurableHandlers) listDurableTasks(ctx context.Context, c *api.Call, data *fsm.Keyspace, p api.Page) error {
	key := c.Query.Get("key")
	if err := cmp.Or(durablekeys.CheckKey(key), h.checkRepairs(c)); err != nil {
		return err
	}
	list, next, err := h.deps.Repairs.Tasks(ctx, data, key, p.After, p.Limit)
	if err != nil {
		return err
	}

	out := client.List[client.DurableTask]{Items: []client.DurableTask{}}
	for _, t := range list {
		item := client.DurableTask{
			ID: t.ID, Name: t.Name, JSON: t.JSON, Ended: t.IsEnded, Result: t.Result, Error: t.Error, Since: t.Since,
			Timeout: fsm.Duration(t.Timeout), Attempts: t.Attempts, FailedAttempts: t.Used, Failures: t.Failures, LastError: t.LastError,
		}
		if t.Failures > 0 {
			item.NextTry = t.NextTry
		}
		out.Items = append(out.Items, item)
	}
	if next != "" {
		out.Next = api.CursorOf(next)
	}

	c.Complete, c.Stale = true, 0
	return c.JSON(http.StatusOK, out)
}
