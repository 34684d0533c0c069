package rolloutapi

import (
	"net/http"
	"strconv"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/scaling/deploy"
)

// RolloutRoutes returns the routes that list and steer rollouts.
func RolloutRoutes() []*api.Route {
	const tag, group = "rollouts", "/v1/groups/{group}"
	act := func(verb, summary string, command func(c *api.Call, group string, rollout int) fsm.Command, query ...api.Param) *api.Route {
		return &api.Route{ID: verb + "-group", Method: http.MethodPost, Path: group + "/" + verb, Tag: tag, Summary: summary, Query: query,
			Access: api.Operator, Write: true, Target: api.GroupTarget, Answer: fsm.Rollout{}, Headers: []string{client.HeaderWarning},
			Handle: func(c *api.Call) error {
				return steerRollout(c, command(c, c.Param("group"), c.Query.Number(ifRollout.Name, 0)))
			}}
	}
	return []*api.Route{
		{ID: "list-all-rollouts", Method: http.MethodGet, Path: "/v1/rollouts", Tag: tag, Summary: "List the latest rollout of each group",
			Access: api.Viewer, Read: true, Paged: true, Answer: client.List[fsm.Rollout]{}, Handle: listAllRollouts},
		{ID: "list-rollouts", Method: http.MethodGet, Path: group + "/rollouts", Tag: tag, Summary: "List a group's rollouts, newest first",
			Access: api.Viewer, Read: true, Paged: true, Answer: client.List[fsm.Rollout]{}, Handle: listRollouts},
		{ID: "get-rollout", Method: http.MethodGet, Path: group + "/rollouts/{rollout}", Tag: tag, Summary: "Read a rollout",
			Access: api.Viewer, Read: true, Answer: fsm.Rollout{}, ETag: api.ETagOfRow, Handle: getRollout},
		act("rollback", "Roll back the rollout in progress, or return to the previous good version",
			func(c *api.Call, g string, id int) fsm.Command {
				return fsm.RollBackGroup{Group: g, Rollout: id, Version: c.Query.Number("version", 0), Reason: c.Query.Get("reason"), ChangeVolumes: c.Query.Flag(api.ChangeVolumesParam.Name)}
			}, api.RolloutReason, ifRollout, api.ChangeVolumesParam, api.ConfirmParam(fsm.KindGroup), api.Param{Name: "version", Kind: "integer", Doc: "An earlier version that ran successfully in this group."}),
		act("restart", "Replace all instances with a rollout of the same version",
			func(c *api.Call, g string, _ int) fsm.Command {
				return fsm.RestartGroup{Group: g, Reason: c.Query.Get("reason")}
			}, api.RolloutReason),
		{ID: "promote-group", Method: http.MethodPost, Path: group + "/promote", Tag: tag, Summary: "Skip a canary step, or stop the old instances after a blue/green switch",
			Access: api.Operator, Write: true, Body: client.PromoteRequest{}, BodyOptional: true, Answer: fsm.Rollout{}, Target: api.GroupTarget, Handle: promoteRollout},
		act("pause", "Pause the rollout at its current step",
			func(_ *api.Call, g string, id int) fsm.Command { return fsm.PauseRollout{Group: g, Rollout: id} }, ifRollout),
		act("resume", "Resume a paused, stalled or failed rollout",
			func(_ *api.Call, g string, id int) fsm.Command { return fsm.ResumeRollout{Group: g, Rollout: id} }, ifRollout),
	}
}

var ifRollout = api.Param{Name: "rollout", Kind: "integer", Doc: "Act only if this is the ID of the group's latest rollout."}

func listAllRollouts(c *api.Call) error {
	p, s, err := c.StatePage()
	if err != nil {
		return err
	}
	newest := api.MapRows(s.Groups.From(p.FirstKey()), func(g *fsm.Group) *fsm.Rollout { return s.LastRollout(g.Name) })
	return api.ListPage(c, p, newest, nil, func(r *fsm.Rollout) bool { return r != nil })
}

func listRollouts(c *api.Call) error {
	p, s, g, err := c.GroupPage()
	if err != nil {
		return err
	}
	return api.ListPage(c, p, s.Rollouts.Backward(g.Name+"/"), p.Beyond(), nil)
}

func getRollout(c *api.Call) error {
	id, _ := strconv.Atoi(c.Param("rollout")) // no rollout has the id 0
	return api.Show(c, func(c *api.Call, s *fsm.State) (*fsm.Rollout, error) {
		if r, ok := s.Rollouts.Get(fsm.RolloutKey(c.Param("group"), id)); ok {
			return r, nil
		}
		return nil, fsm.Errorf(fsm.NotFound, "group", c.Param("group"), "has no rollout %.20q", c.Param("rollout"))
	})
}

func promoteRollout(c *api.Call) error {
	var req client.PromoteRequest
	if err := c.Body(&req, nil); err != nil {
		return err
	}
	return steerRollout(c, fsm.PromoteRollout{Group: c.Param("group"), All: req.All, Rollout: req.Rollout, Share: req.Share})
}

// steerRollout has a command applied and responds with the rollout that it was about. A request
// that is sent again gets that rollout too, and not one that has begun since.
func steerRollout(c *api.Call, cmd fsm.Command) error {
	if rollback, isRollback := cmd.(fsm.RollBackGroup); isRollback {
		if err := checkRollback(c, rollback); err != nil {
			return err
		}
	}

	before := c.Cluster().State()
	res, err := c.Write(cmd)
	if err != nil {
		return err
	}

	s := c.Cluster().State()
	if warning := deploy.SessionsWarning(before, s, c.Param("group")); warning != "" {
		c.Warn([]string{warning})
	}

	if r, is := res.Value.(*fsm.Rollout); is {
		return c.JSON(http.StatusOK, r)
	}
	if first, ok := s.Requests.Get(fsm.RequestIDFrom(c.Ctx)); ok {
		for _, r := range s.Rollouts.Backward(c.Param("group") + "/") {
			if !r.StartedAt.After(first.At) {
				return c.JSON(http.StatusOK, r)
			}
		}
	}
	return api.ErrOutcomeLost()
}

// checkRollback refuses a rollback with side effects that the request does not confirm.
func checkRollback(c *api.Call, rollback fsm.RollBackGroup) error {
	s, err := c.StrongState()
	if err != nil {
		return err
	}
	if s.Requests.Has(fsm.RequestIDFrom(c.Ctx)) { // the log repeats its first response
		return nil
	}

	_, err = c.CheckDangers(s, rollback, fsm.Ref{Kind: fsm.KindGroup, Name: rollback.Group}, deploy.SideEffects)
	if err != nil {
		c.Note(err)
	}
	return err
}
