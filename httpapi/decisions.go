package httpapi

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/history"
	"github.com/pacelinehq/paceline/scaling/policy"
)

func decisionRoutes() []*route {
	const tag, all = "why", "/v1/groups/{group}/decisions"
	return []*route{
		{id: "list-decisions", method: http.MethodGet, path: all, tag: tag,
			summary: "List a group's scaling decisions, newest first", access: Viewer, read: true, paged: true,
			query: []param{
				{name: "changed", kind: "boolean", doc: "Only decisions that changed the size."}, sinceParam,
				{name: "record", kind: "boolean", doc: "Include the inputs needed to replay each decision."},
			},
			answer: client.List[fsm.Decision]{}, handle: listDecisions},
		{id: "get-decision", method: http.MethodGet, path: all + "/{decision}", tag: tag,
			summary: "Read a decision, with the inputs needed to replay it", access: Viewer, read: true,
			answer: fsm.Decision{}, handle: getDecision},
	}
}

// decisions returns those of the state, followed by those of this node's history.
// If the history fails, it returns those of the state with the error.
func (c *call) decisions(s *fsm.State, g *fsm.Group, q history.DecisionQuery) ([]*fsm.Decision, error) {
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
	if oldest == nil || c.s.cfg.History == nil {
		return list, nil
	}
	q.Limit -= len(list)
	older, err := c.s.cfg.History.Decisions(c.ctx, g, oldest, q)
	return append(list, older...), err
}

func listDecisions(c *call) error {
	p, s, g, err := c.groupPage()
	if err != nil {
		return err
	}
	q := history.DecisionQuery{Since: c.since(), Changed: c.flag("changed"), Limit: p.limit + 1}
	if p.after != "" {
		if q.Below, err = strconv.ParseUint(strings.TrimPrefix(p.after, g.Name+"/"), 10, 64); err != nil {
			return errBadCursor()
		}
	}
	found, err := c.decisions(s, g, q)
	if err != nil && len(found) == 0 {
		return err
	}
	out := client.List[*fsm.Decision]{Items: found[:min(len(found), p.limit)]}
	if len(found) > p.limit || err != nil { // the next page tells the error, or another node has it
		out.Next = cursorOf(fmt.Sprintf("%s/%016d", g.Name, out.Items[len(out.Items)-1].ID))
	}
	for _, d := range out.Items {
		if policy.Describe(d); !c.flag("record") {
			d.Record = nil
		}
	}
	if err := c.found(len(found)); err != nil {
		return err
	}
	return c.json(http.StatusOK, out)
}

// getDecision answers an ID within a run of equal evaluations with the first of the run.
func getDecision(c *call) error {
	_, s, g, err := c.groupPage()
	if err != nil {
		return err
	}
	id, err := strconv.ParseUint(c.param("decision"), 10, 63)
	if err != nil {
		return invalidField("decision", "", "id", "must be a number from the list of decisions")
	}
	found, err := c.decisions(s, g, history.DecisionQuery{Below: id + 1, Limit: 1})
	if err != nil {
		return err
	}
	if len(found) == 0 || id >= found[0].ID+uint64(found[0].Count) {
		return fsm.Errorf(fsm.NotFound, "group", g.Name, "has no decision %d", id).
			WithHint("decisions that changed the size are kept for 30 days, others for one day")
	}
	policy.Describe(found[0])
	return c.json(http.StatusOK, found[0])
}
