package keyspaceapi

import (
	"context"
	"net/http"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

// maxTaskKeys is how many keys one page of a group's tasks reads. Each takes a call to the leader of its shard.
const maxTaskKeys = 100

// taskPage is a page of tasks that is being filled.
type taskPage struct {
	repairs durablekeys.Repairer
	data    *fsm.Keyspace
	limit   int

	items []client.DurableTask
	bytes int
}

func (h *DurableHandlers) listDurableTasks(ctx context.Context, c *api.Call, data *fsm.Keyspace, p api.Page) error {
	if err := h.checkRepairs(c); err != nil {
		return err
	}

	page := &taskPage{repairs: h.deps.Repairs, data: data, limit: p.Limit, items: []client.DurableTask{}}
	var next string
	var err error
	if c.Request().URL.Query().Has("key") { // an unset variable must not select all keys
		next, err = page.addKey(ctx, c.Query.Get("key"), p.After)
	} else {
		next, err = page.addGroup(ctx, p.After)
	}
	if err != nil {
		return err
	}

	out := client.List[client.DurableTask]{Items: page.items}
	if next != "" {
		out.Next = api.CursorOf(next)
	}
	c.Complete, c.Stale = true, 0
	return c.JSON(http.StatusOK, out)
}

// addKey adds the tasks of a key that follow an ID. If it leaves some out, it returns the last ID that it has added.
func (p *taskPage) addKey(ctx context.Context, key, after string) (next string, err error) {
	if err := durablekeys.CheckKey(key); err != nil {
		return "", err
	}

	list, next, err := p.repairs.Tasks(ctx, p.data, key, after, p.limit-len(p.items))
	for _, t := range list {
		p.items = append(p.items, viewTask(key, t))
		p.bytes += len(t.JSON) + len(t.Result)
	}
	return next, err
}

// addGroup adds the tasks of all keys that follow a cursor, and returns the next cursor. A cursor is ID/KEY, without the ID
// once that key's tasks are all listed.
func (p *taskPage) addGroup(ctx context.Context, cursor string) (next string, err error) {
	id, key, _ := strings.Cut(cursor, "/")
	if cursor != "" && durablekeys.CheckKey(key) != nil {
		return "", api.ErrBadCursor()
	}

	most := min(p.limit, maxTaskKeys)
	keys, err := p.repairs.Backlogs(ctx, p.data, durablekeys.BacklogQuery{After: key, Limit: most + 1})
	if err != nil {
		return "", err
	}
	if id != "" {
		keys = append([]durablekeys.Backlog{{Key: key}}, keys...)
	}

	for n, k := range keys {
		if n == most || len(p.items) >= p.limit || p.bytes >= durablekeys.MaxRead {
			return "/" + keys[n-1].Key, nil
		}

		id, err = p.addKey(ctx, k.Key, id)
		if id != "" || err != nil {
			return id + "/" + k.Key, err
		}
	}
	return "", nil
}

func viewTask(key string, t durablekeys.WaitingTask) client.DurableTask {
	view := client.DurableTask{
		Key: key, KeyBase64: base64UnlessText(key),
		ID: t.ID, Name: t.Name, JSON: t.JSON, Ended: t.IsEnded, Result: t.Result, Error: t.Error, Since: t.Since,
		Timeout: fsm.Duration(t.Timeout), Attempts: t.Attempts, FailedAttempts: t.Used, Failures: t.Failures, LastError: t.LastError,
	}
	if t.Failures > 0 {
		view.NextTry = t.NextTry
	}
	return view
}

func (h *DurableHandlers) listDurableBacklogs(ctx context.Context, c *api.Call, data *fsm.Keyspace, p api.Page) error {
	if err := h.checkRepairs(c); err != nil {
		return err
	}
	list, err := h.deps.Repairs.Backlogs(ctx, data, durablekeys.BacklogQuery{Limit: p.Limit, IsRanking: true})
	if err != nil {
		return err
	}

	out := client.List[client.DurableBacklog]{Items: []client.DurableBacklog{}}
	for _, b := range list {
		out.Items = append(out.Items, client.DurableBacklog{Key: b.Key, KeyBase64: base64UnlessText(b.Key), Tasks: b.Count, Bytes: b.Bytes})
	}
	c.Complete, c.Stale = true, 0
	return c.JSON(http.StatusOK, out)
}
