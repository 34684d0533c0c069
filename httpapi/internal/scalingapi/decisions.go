package scalingapi

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/scaling/history"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// DecisionRoutes returns the routes of scaling decisions.
func (h *Handlers) DecisionRoutes() []*api.Route {
	const tag, all = "why", "/v1/groups/{group}/decisions"
	return []*api.Route{
		{ID: "list-decisions", Method: http.MethodGet, Path: all, Tag: tag,
			Summary: "List a group's scaling decisions, newest first", Access: api.Viewer, Read: true, Paged: true,
			Query: []api.Param{
				{Name: "changed", Kind: "boolean", Doc: "Only decisions that changed the size."}, api.SinceParam,
				{Name: "record", Kind: "boolean", Doc: "Include the inputs needed to replay each decision."},
			},
			Answer: client.List[fsm.Decision]{}, Handle: h.listDecisions},
		{ID: "get-decision", Method: http.MethodGet, Path: all + "/{decision}", Tag: tag,
			Summary: "Read a decision, with the inputs needed to replay it", Access: api.Viewer, Read: true,
			Answer: fsm.Decision{}, Handle: h.getDecision},
	}
}

// findDecisions returns those of the state, followed by those of this node's history.
// If the history fails, it returns those of the state with the error.
func (h *Handlers) findDecisions(c *api.Call, s *fsm.State, g *fsm.Group, q history.DecisionQuery) ([]*fsm.Decision, error) {
	list := []*fsm.Decision{}
	var oldest *fsm.Decision
	for _, oldest = range s.DecisionsOf(g.Name) {
		if q.Matches(oldest.ID, oldest.At, oldest.From != oldest.To) {
			list = append(list, oldest)
		}
		if len(list) == q.Limit || oldest.ID == 1 || !oldest.At.After(q.Since) {
			return list, nil
		}
	}
	if oldest == nil || h.deps.History == nil {
		return list, nil
	}
	q.Limit -= len(list)
	older, err := h.deps.History.Decisions(c.Ctx, g, oldest, q)
	return append(list, older...), err
}

func (h *Handlers) listDecisions(c *api.Call) error {
	p, s, g, err := c.GroupPage()
	if err != nil {
		return err
	}
	q := history.DecisionQuery{Since: c.Query.Since(), Changed: c.Query.Flag("changed"), Limit: p.Limit + 1}
	if p.After != "" {
		if q.Below, err = strconv.ParseUint(strings.TrimPrefix(p.After, g.Name+"/"), 10, 64); err != nil {
			return api.ErrBadCursor()
		}
	}
	found, err := h.findDecisions(c, s, g, q)
	if err != nil && len(found) == 0 {
		return err
	}
	out := client.List[*fsm.Decision]{Items: found[:min(len(found), p.Limit)]}
	if len(found) > p.Limit || err != nil { // the next page tells the error, or another node has it
		out.Next = api.CursorOf(fmt.Sprintf("%s/%016d", g.Name, out.Items[len(out.Items)-1].ID))
	}
	for _, d := range out.Items {
		if policy.Describe(d); !c.Query.Flag("record") {
			d.Record = nil
		}
	}
	if err := c.Found(len(found)); err != nil {
		return err
	}
	return c.JSON(http.StatusOK, out)
}

// getDecision returns the first of a run of equal evaluations for any ID within that run.
func (h *Handlers) getDecision(c *api.Call) error {
	_, s, g, err := c.GroupPage()
	if err != nil {
		return err
	}
	id, err := strconv.ParseUint(c.Param("decision"), 10, 63)
	if err != nil {
		return api.InvalidField("decision", "", "id", "must be a number from the list of decisions")
	}
	found, err := h.findDecisions(c, s, g, history.DecisionQuery{Below: id + 1, Limit: 1})
	if err != nil {
		return err
	}
	if len(found) == 0 || id >= found[0].ID+uint64(found[0].Count) {
		return fsm.Errorf(fsm.NotFound, "group", g.Name, "has no decision %d", id).
			WithHint("decisions that changed the size are kept for 30 days, others for one day")
	}
	policy.Describe(found[0])
	return c.JSON(http.StatusOK, found[0])
}
