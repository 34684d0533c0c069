package scalingapi

import (
	"cmp"
	"fmt"
	"net/http"
	"sync"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/monitoring/diagnosis/shortfall"
	"github.com/pacelinehq/paceline/scaling/policy"
)

var suspensionTarget = &api.Target{Table: fsm.TableSuspensions, Key: policyKey}

// AutoscalerRoutes returns the routes that explain a group's size, and suspend scaling.
func (h *Handlers) AutoscalerRoutes() []*api.Route {
	const tag, group = "policies", "/v1/groups/{group}"
	list := []*api.Route{
		{ID: "get-why", Method: http.MethodGet, Path: group + "/why", Tag: "why", Summary: "Explain a group's size, and why its requests are slow or fail",
			Access: api.Viewer, Read: true, Answer: client.Why{}, Handle: h.getWhy,
			Query: []api.Param{{Name: "verdict", Kind: "boolean", Doc: "Adds the verdict on the group's requests, which costs as much as the cluster's status."}}},
		{ID: "list-suspensions", Method: http.MethodGet, Path: "/v1/autoscaler/suspensions", Tag: tag, Summary: "List active suspensions",
			Access: api.Viewer, Read: true, Paged: true, Answer: client.List[fsm.Suspension]{}, Handle: listSuspensions},
	}
	for _, scope := range []struct{ id, path, what string }{
		{"autoscaler", "/v1/autoscaler", "the policies of all groups"},
		{"scaling", group, "a group's policies"},
		{"policy", group + "/policies/{policy}", "a policy"},
	} {
		list = append(list,
			&api.Route{ID: "suspend-" + scope.id, Method: http.MethodPut, Path: scope.path + "/suspension", Tag: tag, Summary: "Suspend " + scope.what,
				Access: api.Operator, Write: true, Body: client.SuspendRequest{}, Answer: fsm.Suspension{}, Target: suspensionTarget, ETag: api.ETagOfRow, Handle: suspendScaling},
			&api.Route{ID: "resume-" + scope.id, Method: http.MethodDelete, Path: scope.path + "/suspension", Tag: tag, Summary: "Resume " + scope.what,
				Access: api.Operator, Write: true, Status: http.StatusNoContent, Target: suspensionTarget, Handle: resumeScaling})
	}
	return list
}

func (h *Handlers) getWhy(c *api.Call) error {
	s, g, err := api.StateWith(c, api.FindGroup)
	if err != nil {
		return err
	}
	b, now := s.BasisOf(g), c.Cluster().Now()
	var shadows []fsm.Forecast
	for _, p := range b.Policies {
		if p.Type != fsm.PolicyPredictive || p.ModeInForce() != fsm.ModeShadow {
			continue
		}
		if load, ok := h.deps.Forecast(c.Ctx, p, now, b.Memory.Last.Horizon()); ok {
			shadows = append(shadows, fsm.Forecast{Policy: p.Name, Load: load})
		}
	}

	why := client.Why{Why: policy.Explain(g.Name, b, shadows, now)}
	verdict := sync.OnceValue(func() *client.Verdict { return h.deps.Verdict(c, s, g.Name) })
	if c.Query.Flag("verdict") {
		why.Verdict = verdict()
	}

	if held, isHeld := shortfall.Of(s, g, now); isHeld && !held.IsPinned { // Explain has named that limit with its remedy
		why.Held = append(why.Held, held.Given(verdict()).String())
	}
	if g.EveryNode {
		why.Summary = fmt.Sprintf("%s wants %s: one on each eligible node", g.Name, format.Count(g.Desired, "instance"))
	}
	if h.deps.Actual != nil {
		actual, err := h.deps.Actual(s, g.Name)
		if err != nil {
			return err
		}
		policy.ExplainActual(&why.Why, actual, now)
	}
	return c.JSON(http.StatusOK, why)
}

func suspensions(s *fsm.State) *fsm.Table[fsm.Suspension] { return &s.Suspensions }

func listSuspensions(c *api.Call) error {
	p, s, err := c.StatePage()
	if err != nil {
		return err
	}
	now := c.Cluster().Now()
	return api.ListPage(c, p, s.Suspensions.From(p.FirstKey()), nil, func(row *fsm.Suspension) bool { return row.InForce(now) })
}

func suspendScaling(c *api.Call) error {
	var req client.SuspendRequest
	if err := cmp.Or(api.CheckScopeOfPath(c), c.Body(&req, nil)); err != nil {
		return err
	}
	return api.Save(c, fsm.SuspendScaling{Group: c.Param("group"), Policy: c.Param("policy"), Reason: req.Reason, For: req.For}, suspensions, policyKey(c))
}

func resumeScaling(c *api.Call) error {
	if err := api.CheckScopeOfPath(c); err != nil {
		return err
	}
	return c.Remove(fsm.ResumeScaling{Group: c.Param("group"), Policy: c.Param("policy")})
}
