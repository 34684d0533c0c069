package keyspaceapi

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// TurnRoutes returns the routes that read the history of turns (ADR 139).
func (h *DurableHandlers) TurnRoutes() []*api.Route {
	const tag, keyspace = "keys", "/v1/keyspaces/{keyspace}"
	return []*api.Route{
		{ID: "list-durable-turns", Method: http.MethodGet, Path: keyspace + "/durable-turns", Tag: tag,
			Summary: "List the recent turns of a durable key, or the failed turns of all keys",
			Access:  api.Viewer, Data: api.DataRead, Noted: true, Answer: client.DurableTurns{}, Handle: h.withDurableData(h.listDurableTurns),
			Query: []api.Param{{Name: "key", Kind: "string", Doc: "The key. Without it, the list has the newest failed turns of all keys."}}},
		{ID: "save-durable-turn", Method: http.MethodPost, Path: keyspace + "/durable-saved-turn", Tag: tag,
			Summary: "Get a failed turn as the JSON that its program got, without the values of most headers",
			Access:  api.Deployer, Data: api.DataWrite, Noted: true, Answer: client.SavedTurn{}, Handle: h.saveDurableTurn,
			Query: []api.Param{
				{Name: "key", Kind: "string", Required: true, Doc: "The key."},
				{Name: "id", Kind: "string", Required: true, Doc: "The turn's whole ID."},
			}},
	}
}

func (h *DurableHandlers) checkTurnHistory(c *api.Call) error {
	if h.deps.TurnHistory == nil {
		return api.Unavailable(c.Node() + " has no history of turns")
	}
	return nil
}

func (h *DurableHandlers) listDurableTurns(ctx context.Context, c *api.Call, data *fsm.Keyspace, _ api.Page) error {
	if err := h.checkTurnHistory(c); err != nil {
		return err
	}
	key := c.Query.Get("key")
	if err := durablekeys.CheckKey(key); key != "" && err != nil {
		return err
	}

	list, missing := h.deps.TurnHistory.Turns(ctx, durablekeys.TurnQuery{Keyspace: data.ID, Key: []byte(key)})
	out := client.DurableTurns{Turns: []client.DurableTurn{}, Since: list.Since, MissingNodes: missing}
	for _, r := range list.Records {
		out.Turns = append(out.Turns, viewTurn(data.Durable, &r))
	}

	c.Complete, c.Stale = true, 0
	return c.JSON(http.StatusOK, out)
}

func viewTurn(group string, r *durablekeys.TurnRecord) client.DurableTurn {
	own := string(r.Key)
	viewLink := func(l durablekeys.TurnLink) client.DurableTurnLink {
		key := cmp.Or(string(l.Key), own)
		return client.DurableTurnLink{Kind: l.Kind, ID: l.ID, Group: cmp.Or(l.Group, group), Key: key, KeyBase64: base64UnlessText(key), Name: l.Name}
	}

	view := client.DurableTurn{
		Group: group, Key: own, KeyBase64: base64UnlessText(own), ID: r.ID, Kind: r.Kind, Cause: r.Cause, TraceID: r.TraceID,
		Time: r.Time, Tries: r.Count, FirstTry: r.First, Node: r.Node, Version: r.Version,
		QueueSeconds: r.InQueue.Seconds(), ProgramSeconds: r.InProgram.Seconds(), CommitSeconds: r.InCommit.Seconds(), ReadSeconds: r.InReads.Seconds(),
		Result: r.Result, Status: r.Status, Error: r.Error, Savable: r.IsSavable,
		Changed: r.Changed, Deleted: r.Deleted, Indexes: r.Indexes, Listed: r.Listed, Alarm: r.Alarm, Omitted: r.Omitted,
	}
	if r.Result == durablekeys.TurnFailed && r.TaskEnding != "" {
		view.Error += ": " + r.TaskEnding
	} else {
		view.TaskResult = r.TaskEnding
	}
	if r.CausedBy != nil {
		view.CausedBy = new(viewLink(*r.CausedBy))
	}
	for _, l := range r.Started {
		view.Started = append(view.Started, viewLink(l))
	}
	for _, late := range r.Responded {
		view.Responded = append(view.Responded, client.DurableTurnResponse(late))
	}
	return view
}

func (h *DurableHandlers) saveDurableTurn(c *api.Call) error {
	key, id := c.Query.Get("key"), c.Query.Get("id")
	if err := cmp.Or(h.checkTurnHistory(c), durablekeys.CheckKey(key)); err != nil {
		return err
	}
	if id == "" {
		return fsm.Errorf(fsm.Invalid, "id", "", "is required")
	}

	data, err := h.dataToRepair(c)
	if err != nil {
		return err
	}

	q := durablekeys.TurnQuery{Keyspace: data.ID, Key: []byte(key), ID: id}
	saved, missing := h.deps.TurnHistory.SavedTurn(c.Ctx, q)
	if saved.JSON == nil {
		list, _ := h.deps.TurnHistory.Turns(c.Ctx, q)
		return errNotSavable(q.ID, list.Records, missing)
	}

	c.NoteAhead()
	return c.JSON(http.StatusOK, client.SavedTurn{JSON: string(saved.JSON)})
}

// errNotSavable says why no node has the JSON of a turn. records are those of its key.
func errNotSavable(id string, records []durablekeys.TurnRecord, missing []string) error {
	failures := slices.DeleteFunc(records, func(r durablekeys.TurnRecord) bool { return r.ID != id || r.Result != durablekeys.TurnFailed })
	switch {
	case len(failures) == 0 && len(missing) > 0:
		return fsm.Errorf(fsm.NotFound, "", "", "no node that has responded has a failed turn with this ID; these have not responded: %s", strings.Join(missing, ", "))
	case len(failures) == 0:
		return fsm.Errorf(fsm.NotFound, "", "", "the key's history has no failed turn with this ID")
	}

	switch size := failures[len(failures)-1].Size; {
	case size == 0:
		return fsm.Errorf(fsm.NotFound, "", "", "the turn has failed outside the program, so it has no JSON to save")
	case size > durablekeys.MaxSavedTurn:
		return fsm.Errorf(fsm.TooLarge, "", "", "the turn's JSON had %s; a node keeps it only up to %s", format.Bytes(int64(size)), format.Bytes(durablekeys.MaxSavedTurn))
	}
	return fsm.Errorf(fsm.NotFound, "", "", "the turn's JSON has expired, or later failures have evicted it").WithHint("a turn that is tried again can be saved after its next try")
}
