package httpapi

import (
	"fmt"
	"net/http"
	"strconv"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/diagnosis"
)

func rolloutRoutes() []*route {
	const tag, group = "rollouts", "/v1/groups/{group}"
	act := func(verb, summary string, command func(c *call, group string, rollout int) fsm.Command, query ...param) *route {
		return &route{id: verb + "-group", method: http.MethodPost, path: group + "/" + verb, tag: tag, summary: summary, query: query,
			access: Operator, write: true, target: groupTarget, answer: fsm.Rollout{},
			handle: func(c *call) error {
				id, err := c.expectedRollout()
				if err != nil {
					return err
				}
				return steerRollout(c, command(c, c.param("group"), id))
			}}
	}
	return []*route{
		{id: "list-all-rollouts", method: http.MethodGet, path: "/v1/rollouts", tag: tag, summary: "List the latest rollout of each group",
			access: Viewer, read: true, paged: true, answer: client.List[fsm.Rollout]{}, handle: listAllRollouts},
		{id: "list-rollouts", method: http.MethodGet, path: group + "/rollouts", tag: tag, summary: "List a group's rollouts, newest first",
			access: Viewer, read: true, paged: true, answer: client.List[fsm.Rollout]{}, handle: listRollouts},
		{id: "get-rollout", method: http.MethodGet, path: group + "/rollouts/{rollout}", tag: tag, summary: "Read a rollout",
			access: Viewer, read: true, answer: fsm.Rollout{}, etag: etagOfRow, handle: getRollout},
		act("rollback", "Roll back the rollout in progress, or return to the previous good version",
			func(c *call, g string, id int) fsm.Command {
				return fsm.RollBackGroup{Group: g, Rollout: id, Version: c.number("version", 0), Reason: c.query.Get("reason"), ChangeVolumes: c.flag(changeVolumesParam.name)}
			}, rolloutReason, ifRollout, changeVolumesParam, param{name: "version", kind: "integer", doc: "An earlier version that ran successfully in this group."}),
		act("restart", "Replace all instances with a rollout of the same version",
			func(c *call, g string, _ int) fsm.Command {
				return fsm.RestartGroup{Group: g, Reason: c.query.Get("reason")}
			}, rolloutReason),
		{id: "promote-group", method: http.MethodPost, path: group + "/promote", tag: tag, summary: "Skip a canary step, or stop the old instances after a blue/green switch",
			access: Operator, write: true, body: client.PromoteRequest{}, bodyOptional: true, answer: fsm.Rollout{}, target: groupTarget, handle: promoteRollout},
		act("pause", "Pause the rollout at its current step",
			func(_ *call, g string, id int) fsm.Command { return fsm.PauseRollout{Group: g, Rollout: id} }, ifRollout),
		act("resume", "Resume a paused, stalled or failed rollout",
			func(_ *call, g string, id int) fsm.Command { return fsm.ResumeRollout{Group: g, Rollout: id} }, ifRollout),
	}
}

var rolloutReason = param{name: "reason", kind: "string", doc: "The reason, shown in the rollout."}

var ifRollout = param{name: "rollout", kind: "integer", doc: "Act only if this is the ID of the group's latest rollout."}

// expectedRollout returns the rollout that a command is to insist on; 0 for any. Older nodes would ignore it, and
// a rollback must work during an upgrade too, so until then this node checks it beforehand.
func (c *call) expectedRollout() (int, error) {
	id := c.number(ifRollout.name, 0)
	if id == 0 || c.s.cfg.Cluster.State().Level() >= fsm.LevelCanaries {
		return id, nil
	}
	s, err := c.fresh(c.s.cfg.Cluster.StrongState)
	if err != nil || s.Requests.Has(fsm.RequestIDFrom(c.ctx)) { // a request that is sent again gets its first answer
		return 0, err
	}
	return 0, s.CheckNewestRollout(c.param("group"), id)
}

func listAllRollouts(c *call) error {
	p, s, err := c.statePage()
	if err != nil {
		return err
	}
	newest := each(s.Groups.From(p.from()), func(g *fsm.Group) *fsm.Rollout { return s.LastRollout(g.Name) })
	return list(c, p, newest, nil, func(r *fsm.Rollout) bool { return r != nil })
}

func listRollouts(c *call) error {
	p, s, g, err := c.groupPage()
	if err != nil {
		return err
	}
	return list(c, p, s.Rollouts.Backward(g.Name+"/"), p.beyond(), nil)
}

func getRollout(c *call) error {
	id, _ := strconv.Atoi(c.param("rollout")) // no rollout has the id 0
	return show(c, func(s *fsm.State) (*fsm.Rollout, error) {
		if r, ok := s.Rollouts.Get(fsm.RolloutKey(c.param("group"), id)); ok {
			return r, nil
		}
		return nil, fsm.Errorf(fsm.NotFound, "group", c.param("group"), "has no rollout %.20q", c.param("rollout"))
	})
}

func promoteRollout(c *call) error {
	var req client.PromoteRequest
	if err := c.body(&req, nil); err != nil {
		return err
	}
	return steerRollout(c, fsm.PromoteRollout{Group: c.param("group"), All: req.All, Rollout: req.Rollout, Share: req.Share})
}

// steerRollout has a command applied and answers with the rollout that it was about. A request
// that is sent again gets that rollout too, and not one that has begun since.
func steerRollout(c *call, cmd fsm.Command) error {
	res, err := c.write(cmd)
	if err != nil {
		return err
	}
	if r, is := res.Value.(*fsm.Rollout); is {
		return c.json(http.StatusOK, r)
	}
	s := c.s.cfg.Cluster.State()
	if first, ok := s.Requests.Get(fsm.RequestIDFrom(c.ctx)); ok {
		for _, r := range s.Rollouts.Backward(c.param("group") + "/") {
			if !r.StartedAt.After(first.At) {
				return c.json(http.StatusOK, r)
			}
		}
	}
	return errOutcomeLost()
}

// rolloutEvent tells that a rollout has begun, or has another state or share.
func rolloutEvent(c fsm.Change, r *fsm.Rollout) (client.Event, bool) {
	e := client.Event{Type: "rollout." + string(r.State), Group: r.Group, Template: r.To.Template, Message: diagnosis.DescribeRollout(r)}
	old, _ := c.Old().(*fsm.Rollout)
	if old == nil {
		e.Type, e.Actor = "rollout.started", r.Actor
		e.Message = fmt.Sprintf("rollout %d of group %s (%s) started: %s", r.ID, r.Group, r.Title(), r.Reason)
		return e, !r.IsFirst() // the group's activity tells
	}
	if old.State == r.State && old.Watch.State != r.Watch.State {
		return watchEvent(c, r)
	}
	if old.State == r.State && r.Share > old.Share {
		e.Type, e.Message = "rollout.shifted", fmt.Sprintf("%s gets %d%% of the traffic of group %s", r.To, r.Share, r.Group)
		return e, true
	}
	return e, old.State != r.State && (!r.IsFirst() || r.Outcome != fsm.NotTried)
}
