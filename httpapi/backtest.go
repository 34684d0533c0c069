package httpapi

import (
	"context"
	"errors"
	"math"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/internal/whatif"
	"github.com/pacelinehq/paceline/scaling/history"
)

func backtestRoutes() []*route {
	const tag, group = "policies", "/v1/groups/{group}"
	return []*route{
		{id: "run-backtest", method: http.MethodPost, path: group + "/backtest", tag: tag, summary: "Backtest scaling settings against a group's recorded load",
			access: Viewer, body: client.BacktestRequest{}, bodyOptional: true, answer: client.Backtest{}, handle: runBacktest},
		{id: "advise-group", method: http.MethodPost, path: group + "/advice", tag: tag, summary: "Find the settings that perform best on a group's recorded load",
			access: Viewer, body: client.AdviceRequest{}, bodyOptional: true, answer: client.Advice{}, handle: adviseGroup},
		{id: "get-cost", method: http.MethodGet, path: group + "/cost", tag: tag, summary: "Get a group's cost",
			access: Viewer, read: true, answer: client.Cost{}, handle: getCost},
		{id: "list-costs", method: http.MethodGet, path: "/v1/costs", tag: tag, summary: "List the costs of the groups that the token covers, and of the node pools",
			access: Viewer, read: true, paged: true, answer: client.CostList{}, handle: listCosts},
	}
}

func runBacktest(c *call) error {
	var req client.BacktestRequest
	if err := c.body(&req, nil); err != nil {
		return err
	}
	return c.simulate(req.Input, func(ctx context.Context, s whatif.Subject) (any, error) { return whatif.Backtest(ctx, s, req) })
}

func adviseGroup(c *call) error {
	var req client.AdviceRequest
	if err := c.body(&req, nil); err != nil {
		return err
	}
	return c.simulate(req.Input, func(ctx context.Context, s whatif.Subject) (any, error) { return whatif.Advise(ctx, s, req) })
}

// simulate answers with the result of a simulation. A node runs one at a time, on one goroutine
// and on copies, so that the autoscaler never waits for it.
func (c *call) simulate(in client.BacktestInput, run func(context.Context, whatif.Subject) (any, error)) error {
	s, g, err := c.coveredGroup()
	if err != nil {
		return err
	}
	ctx, done := c.waiting(client.BacktestTimeout)
	answer, err := func() (any, error) {
		defer done()
		if !c.s.simulating.TryLock() {
			return nil, fsm.Errorf(fsm.Exhausted, "node", c.s.cfg.Node, "is busy with another backtest").WithHint("try again shortly, or use another node")
		}
		defer c.s.simulating.Unlock()
		subject := whatif.Subject{Group: g.Name, Basis: s.BasisOf(g)}
		subject.Basis.Price = min(s.PriceOf(g), math.MaxFloat32) // a stored one may be above maxPrice, and its sums must be finite
		if subject.Series, err = c.recordedLoad(ctx, g, &subject.Basis, in); err != nil {
			return nil, err
		}
		return run(ctx, subject)
	}()
	if errors.Is(err, context.DeadlineExceeded) {
		return fsm.Errorf(fsm.Invalid, "", "", "the backtest timed out after %s", client.BacktestTimeout).WithHint("request fewer days, or run it on a file")
	}
	return c.result(answer, err)
}

// recordedLoad reads the history that a backtest asks for, in fine steps if those reach back as far.
func (c *call) recordedLoad(ctx context.Context, g *fsm.Group, b *fsm.Basis, in client.BacktestInput) (*history.Series, error) {
	span, err := whatif.Period(in)
	if err != nil {
		return nil, err
	}
	q := history.Query{From: c.s.cfg.Cluster.Now().Add(-span), Metrics: whatif.Metrics(b, in)}
	minutes, err := c.s.cfg.History.Series(ctx, g, q)
	if err != nil {
		return nil, err
	}
	q.Step = history.FineStep
	switch fine, err := c.s.cfg.History.Series(ctx, g, q); {
	case err != nil:
		return nil, err
	case fine.Len() > 0 && (minutes.Len() == 0 || fine.Start.Sub(minutes.Start) < time.Minute):
		return fine, nil
	case minutes.Len() > 0:
		return minutes, nil
	}
	none := fsm.Errorf(fsm.Conflict, "group", g.Name, "has no history for the last %s on node %s", format.Span(span), c.s.cfg.Node)
	switch all, err := c.s.cfg.History.Series(ctx, g, history.Query{Metrics: q.Metrics}); {
	case err != nil:
		return nil, err
	case all.Len() > 0:
		return nil, none.WithHint("history exists from %s to %s; request more days", whatif.Stamp(all.Start), whatif.Stamp(all.At(all.Len())))
	case len(b.Policies) == 0:
		return nil, none.WithHint("load is recorded once the group has a policy; one with --mode shadow is enough")
	}
	return nil, none.WithHint("nothing has been recorded yet; try again in 30 seconds")
}

// stateWithHistory is [call.state] for a request that needs the history too.
func (c *call) stateWithHistory() (*fsm.State, error) {
	if c.s.cfg.History == nil {
		return nil, unavailable(c.s.cfg.Node + " does not store history")
	}
	return c.state()
}

// coveredGroup returns the group of the path, if the token is for it.
func (c *call) coveredGroup() (*fsm.State, *fsm.Group, error) {
	name := c.param("group")
	if err := c.checkReach(fsm.KindGroup, name); err != nil {
		return nil, nil, err
	}
	s, err := c.stateWithHistory()
	if err != nil {
		return nil, nil, err
	}
	g, err := s.Groups.Lookup(name)
	return s, g, err
}

func (c *call) costOf(s *fsm.State, g *fsm.Group) (client.Cost, error) {
	now := c.s.cfg.Cluster.Now()
	month := whatif.MonthOf(now)
	used, err := c.s.cfg.History.Usage(c.ctx, g, month, month.AddDate(0, 1, 0))
	return whatif.Cost(s, g, used, now), err
}

func getCost(c *call) error {
	s, g, err := c.coveredGroup()
	if err != nil {
		return err
	}
	return c.result(c.costOf(s, g))
}

func listCosts(c *call) error {
	p, err := c.page()
	if err != nil {
		return err
	}
	s, err := c.stateWithHistory()
	if err != nil {
		return err
	}
	out := client.CostList{Items: []client.Cost{}}
	if p.from() == "" && c.reaches("", "") {
		for _, pool := range s.NodePools.All() {
			out.Pools = append(out.Pools, whatif.PoolCost(s, pool, c.s.cfg.Cluster.Now()))
		}
	}

	for name, g := range s.Groups.From(p.from()) {
		if !c.reaches(fsm.KindGroup, name) {
			continue
		}
		if len(out.Items) == p.limit {
			out.Next = cursorOf(out.Items[p.limit-1].Group)
			break
		}
		cost, err := c.costOf(s, g)
		if err != nil {
			return err
		}
		out.Items = append(out.Items, cost)
	}
	if err := c.found(len(out.Items) + len(out.Pools)); err != nil {
		return err
	}
	return c.json(http.StatusOK, out)
}
