package httpapi

import (
	"cmp"
	"fmt"
	"net/http"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/scaling/policy"
)

func autoscalerRoutes() []*route {
	const tag, group = "policies", "/v1/groups/{group}"
	list := []*route{
		{id: "get-why", method: http.MethodGet, path: group + "/why", tag: "why", summary: "Explain a group's size and what would change it",
			access: Viewer, read: true, answer: fsm.Why{}, handle: getWhy},
		{id: "list-suspensions", method: http.MethodGet, path: "/v1/autoscaler/suspensions", tag: tag, summary: "List active suspensions",
			access: Viewer, read: true, paged: true, answer: client.List[fsm.Suspension]{}, handle: listSuspensions},
	}
	for _, scope := range []struct{ id, path, what string }{
		{"autoscaler", "/v1/autoscaler", "the policies of all groups"},
		{"scaling", group, "a group's policies"},
		{"policy", group + "/policies/{policy}", "a policy"},
	} {
		list = append(list,
			&route{id: "suspend-" + scope.id, method: http.MethodPut, path: scope.path + "/suspension", tag: tag, summary: "Suspend " + scope.what,
				access: Operator, write: true, body: client.SuspendRequest{}, answer: fsm.Suspension{}, target: suspensionTarget, etag: etagOfRow, handle: suspendScaling},
			&route{id: "resume-" + scope.id, method: http.MethodDelete, path: scope.path + "/suspension", tag: tag, summary: "Resume " + scope.what,
				access: Operator, write: true, status: http.StatusNoContent, target: suspensionTarget, handle: resumeScaling})
	}
	return list
}

func getWhy(c *call) error {
	s, g, err := stateWith(c, c.group)
	if err != nil {
		return err
	}
	b, now := s.BasisOf(g), c.s.cfg.Cluster.Now()
	var shadows []fsm.Forecast
	for _, p := range b.Policies {
		if p.Type != fsm.PolicyPredictive || p.ModeInForce() != fsm.ModeShadow || c.s.cfg.Forecast == nil {
			continue
		}
		if load, ok := c.s.cfg.Forecast(c.ctx, p, now, b.Memory.Last.Horizon()); ok {
			shadows = append(shadows, fsm.Forecast{Policy: p.Name, Load: load})
		}
	}

	why := policy.Explain(g.Name, b, shadows, now)
	if g.EveryNode {
		why.Summary = fmt.Sprintf("%s wants %s: one on each eligible node", g.Name, format.Count(g.Desired, "instance"))
	}
	if c.s.cfg.Actual != nil {
		actual, err := c.s.cfg.Actual(s, g.Name)
		if err != nil {
			return err
		}
		policy.ExplainActual(&why, actual, now)
	}
	return c.json(http.StatusOK, why)
}

func suspensions(s *fsm.State) *fsm.Table[fsm.Suspension] { return &s.Suspensions }

func listSuspensions(c *call) error {
	p, s, err := c.statePage()
	if err != nil {
		return err
	}
	now := c.s.cfg.Cluster.Now()
	return list(c, p, s.Suspensions.From(p.from()), nil, func(row *fsm.Suspension) bool { return row.InForce(now) })
}

// checkScopeOfPath refuses an empty name in the path, which would widen a suspension to all groups or policies.
func (c *call) checkScopeOfPath() error {
	for _, p := range c.gin.Params {
		if p.Value == "" {
			return c.s.errUnknownPath(c.gin.Request.URL.Path)
		}
	}
	return nil
}

func suspendScaling(c *call) error {
	var req client.SuspendRequest
	if err := cmp.Or(c.checkScopeOfPath(), c.body(&req, nil)); err != nil {
		return err
	}
	return save(c, fsm.SuspendScaling{Group: c.param("group"), Policy: c.param("policy"), Reason: req.Reason, For: req.For}, suspensions, c.policyKey())
}

func resumeScaling(c *call) error {
	if err := c.checkScopeOfPath(); err != nil {
		return err
	}
	return c.remove(fsm.ResumeScaling{Group: c.param("group"), Policy: c.param("policy")})
}

var scaleOnParam = param{name: "scaleOn", kind: "string", doc: "A metric and the capacity per instance, such as requests=100. Gives the group the default set of policies."}

// defaultSet returns the policies that the request asks for beside its group.
func (c *call) defaultSet() ([]fsm.Policy, error) {
	if !c.query.Has(scaleOnParam.name) {
		return nil, nil
	}
	return policy.ScaleOn(c.param("group"), c.query.Get(scaleOnParam.name))
}

func suspensionEvent(c fsm.Change, s *fsm.Suspension) (client.Event, bool) {
	e, what := client.Event{Group: s.Group, Policy: s.Policy}, "autoscaling"
	if s.Policy != "" {
		what = "policy " + s.Policy
	}
	if s.Group != "" {
		what += " of group " + s.Group
	}
	e.Type, e.Message = "scaling.resumed", what+" was resumed"
	if old, _ := c.Old().(*fsm.Suspension); old == nil || !old.Since.Equal(s.Since) {
		e.Type, e.Actor, e.Message = "scaling.suspended", s.Actor, what+" was suspended: "+s.Reason
	}
	return e, !c.Removed()
}
