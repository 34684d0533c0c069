package scalingapi

import (
	"context"
	"errors"
	"math"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/scaling/history"
	"github.com/pacelinehq/paceline/scaling/whatif"
)

// BacktestRoutes returns the routes of backtests, advice and costs.
func (h *Handlers) BacktestRoutes() []*api.Route {
	const tag, group = "policies", "/v1/groups/{group}"
	return []*api.Route{
		{ID: "run-backtest", Method: http.MethodPost, Path: group + "/backtest", Tag: tag, Summary: "Backtest scaling settings against a group's recorded load",
			Access: api.Viewer, Body: client.BacktestRequest{}, BodyOptional: true, Answer: client.Backtest{}, Handle: h.runBacktest},
		{ID: "advise-group", Method: http.MethodPost, Path: group + "/advice", Tag: tag, Summary: "Find the settings that perform best on a group's recorded load",
			Access: api.Viewer, Body: client.AdviceRequest{}, BodyOptional: true, Answer: client.Advice{}, Handle: h.adviseGroup},
		{ID: "get-cost", Method: http.MethodGet, Path: group + "/cost", Tag: tag, Summary: "Get a group's cost",
			Access: api.Viewer, Read: true, Answer: client.Cost{}, Handle: h.getCost},
		{ID: "list-costs", Method: http.MethodGet, Path: "/v1/costs", Tag: tag, Summary: "List the costs of the groups that the token covers, and of the node pools",
			Access: api.Viewer, Read: true, Paged: true, Answer: client.CostList{}, Handle: h.listCosts},
	}
}

func (h *Handlers) runBacktest(c *api.Call) error {
	var req client.BacktestRequest
	if err := c.Body(&req, nil); err != nil {
		return err
	}
	return h.simulate(c, req.Input, func(ctx context.Context, s whatif.Subject) (any, error) { return whatif.Backtest(ctx, s, req) })
}

func (h *Handlers) adviseGroup(c *api.Call) error {
	var req client.AdviceRequest
	if err := c.Body(&req, nil); err != nil {
		return err
	}
	return h.simulate(c, req.Input, func(ctx context.Context, s whatif.Subject) (any, error) { return whatif.Advise(ctx, s, req) })
}

// simulate responds with the result of a simulation. A node runs one at a time, on one goroutine
// and on copies, so that the autoscaler never waits for it.
func (h *Handlers) simulate(c *api.Call, in client.BacktestInput, run func(context.Context, whatif.Subject) (any, error)) error {
	s, g, err := h.coveredGroup(c)
	if err != nil {
		return err
	}
	ctx, done := c.Waiting(client.BacktestTimeout)
	answer, err := func() (any, error) {
		defer done()
		if !h.simulating.TryLock() {
			return nil, fsm.Errorf(fsm.Exhausted, "node", c.Node(), "is busy with another backtest").WithHint("try again shortly, or use another node")
		}
		defer h.simulating.Unlock()
		subject := whatif.Subject{Group: g.Name, Basis: s.BasisOf(g)}
		subject.Basis.Price = min(s.PriceOf(g), math.MaxFloat32) // a stored one may be above maxPrice, and its sums must be finite
		if subject.Series, err = h.recordedLoad(ctx, c, g, &subject.Basis, in); err != nil {
			return nil, err
		}
		return run(ctx, subject)
	}()
	if errors.Is(err, context.DeadlineExceeded) {
		return fsm.Errorf(fsm.Invalid, "", "", "the backtest timed out after %s", client.BacktestTimeout).WithHint("request fewer days, or run it on a file")
	}
	return c.Result(answer, err)
}

// recordedLoad reads the history that a backtest asks for, in fine steps if those reach back as far.
func (h *Handlers) recordedLoad(ctx context.Context, c *api.Call, g *fsm.Group, b *fsm.Basis, in client.BacktestInput) (*history.Series, error) {
	span, err := whatif.Period(in)
	if err != nil {
		return nil, err
	}
	q := history.Query{From: c.Cluster().Now().Add(-span), Metrics: whatif.Metrics(b, in)}
	minutes, err := h.deps.History.Series(ctx, g, q)
	if err != nil {
		return nil, err
	}
	q.Step = history.FineStep
	switch fine, err := h.deps.History.Series(ctx, g, q); {
	case err != nil:
		return nil, err
	case fine.Len() > 0 && (minutes.Len() == 0 || fine.Start.Sub(minutes.Start) < time.Minute):
		return fine, nil
	case minutes.Len() > 0:
		return minutes, nil
	}
	none := fsm.Errorf(fsm.Conflict, "group", g.Name, "has no history for the last %s on node %s", format.Span(span), c.Node())
	switch all, err := h.deps.History.Series(ctx, g, history.Query{Metrics: q.Metrics}); {
	case err != nil:
		return nil, err
	case all.Len() > 0:
		return nil, none.WithHint("history exists from %s to %s; request more days", whatif.Stamp(all.Start), whatif.Stamp(all.At(all.Len())))
	case len(b.Policies) == 0:
		return nil, none.WithHint("load is recorded once the group has a policy; one with --mode shadow is enough")
	}
	return nil, none.WithHint("nothing has been recorded yet; try again in 30 seconds")
}

// stateWithHistory is [api.Call.State] for a request that needs the history too.
func (h *Handlers) stateWithHistory(c *api.Call) (*fsm.State, error) {
	if h.deps.History == nil {
		return nil, api.Unavailable(c.Node() + " does not store history")
	}
	return c.State()
}

// coveredGroup returns the group of the path, if the token is for it.
func (h *Handlers) coveredGroup(c *api.Call) (*fsm.State, *fsm.Group, error) {
	name := c.Param("group")
	if err := c.CheckReach(fsm.KindGroup, name); err != nil {
		return nil, nil, err
	}
	s, err := h.stateWithHistory(c)
	if err != nil {
		return nil, nil, err
	}
	g, err := s.Groups.Lookup(name)
	return s, g, err
}

func (h *Handlers) costOf(c *api.Call, s *fsm.State, g *fsm.Group) (client.Cost, error) {
	now := c.Cluster().Now()
	month := whatif.MonthOf(now)
	used, err := h.deps.History.Usage(c.Ctx, g, month, month.AddDate(0, 1, 0))
	return whatif.Cost(s, g, used, now), err
}

func (h *Handlers) getCost(c *api.Call) error {
	s, g, err := h.coveredGroup(c)
	if err != nil {
		return err
	}
	return c.Result(h.costOf(c, s, g))
}

func (h *Handlers) listCosts(c *api.Call) error {
	p, err := c.Page()
	if err != nil {
		return err
	}
	s, err := h.stateWithHistory(c)
	if err != nil {
		return err
	}
	out := client.CostList{Items: []client.Cost{}}
	if p.FirstKey() == "" && c.Reaches("", "") {
		for _, pool := range s.NodePools.All() {
			out.Pools = append(out.Pools, whatif.PoolCost(s, pool, c.Cluster().Now()))
		}
	}

	for name, g := range s.Groups.From(p.FirstKey()) {
		if !c.Reaches(fsm.KindGroup, name) {
			continue
		}
		if len(out.Items) == p.Limit {
			out.Next = api.CursorOf(out.Items[p.Limit-1].Group)
			break
		}
		cost, err := h.costOf(c, s, g)
		if err != nil {
			return err
		}
		out.Items = append(out.Items, cost)
	}
	if err := c.Found(len(out.Items) + len(out.Pools)); err != nil {
		return err
	}
	return c.JSON(http.StatusOK, out)
}
