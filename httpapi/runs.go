package httpapi

import (
	"fmt"
	"net/http"
	"strconv"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

func runRoutes() []*route {
	const tag, all, one = "rollouts", "/v1/groups/{group}/runs", "/v1/groups/{group}/runs/{run}"
	answer := func(a fsm.RunAnswer, summary string) *route {
		return &route{id: string(a) + "-run", method: http.MethodPost, path: one + "/" + string(a), tag: tag, summary: summary,
			access: Deployer, write: true, target: runTarget, answer: fsm.Rollout{},
			handle: func(c *call) error {
				return steerRollout(c, fsm.AnswerRun{Group: c.param("group"), Run: c.runID(), Answer: a})
			}}
	}
	return []*route{
		{id: "list-runs", method: http.MethodGet, path: all, tag: tag, summary: "List a group's runs, newest first",
			access: Viewer, read: true, paged: true, answer: client.List[fsm.Run]{}, handle: listRuns},
		{id: "start-run", method: http.MethodPost, path: all, tag: tag, summary: "Run a command once, with the program, settings and secrets of the group's version",
			access: Deployer, write: true, body: client.RunRequest{}, answer: fsm.Run{}, status: http.StatusAccepted, target: groupTarget, handle: startRun},
		{id: "get-run", method: http.MethodGet, path: one, tag: tag, summary: "Read a run",
			access: Viewer, read: true, answer: fsm.Run{}, etag: etagOfRow, handle: func(c *call) error { return show(c, c.findRun) }},
		{id: "stop-run", method: http.MethodPost, path: one + "/stop", tag: tag, summary: "Stop a run",
			access: Operator, write: true, answer: fsm.Run{}, status: http.StatusAccepted, target: runTarget, handle: stopRun},
		answer(fsm.RetryRun, "Retry the runFirst command that a paused rollout is waiting on"),
		answer(fsm.AcceptRun, "Accept as successful the runFirst command that a paused rollout is waiting on"),
	}
}

func (c *call) runID() int {
	id, _ := strconv.Atoi(c.param("run")) // no run has the id 0
	return id
}

func (c *call) runKey() string { return fmt.Sprintf("%s/%016d", c.param("group"), c.runID()) }

func (c *call) findRun(s *fsm.State) (*fsm.Run, error) {
	return s.LookupRun(c.param("group"), c.runID())
}

func listRuns(c *call) error {
	p, s, g, err := c.groupPage()
	if err != nil {
		return err
	}
	return list(c, p, s.Runs.Backward(g.Name+"/"), p.beyond(), nil)
}

func startRun(c *call) error {
	var req client.RunRequest
	if err := c.body(&req, nil); err != nil {
		return err
	}
	spec := fsm.RunSpec{Command: req.Command, OwnCommand: req.OwnCommand, Args: req.Args, Timeout: req.Timeout, Resources: req.Resources}
	return c.createRun(fsm.StartRun{Group: c.param("group"), RunSpec: spec, Version: req.Version, Interactive: req.Interactive})
}

// createRun proposes a command that creates a run. A request that is sent again gets the run that it has made.
func (c *call) createRun(command fsm.Command) error {
	res, err := c.write(command)
	if err != nil {
		return err
	}
	if r, is := res.Value.(*fsm.Run); is {
		return c.json(http.StatusAccepted, r)
	}
	s := c.s.cfg.Cluster.State()
	if first, ok := s.Requests.Get(fsm.RequestIDFrom(c.ctx)); ok {
		for _, r := range s.Runs.Backward(c.param("group") + "/") {
			if r.FirstRevision == first.Revision && r.CreatedAt.Equal(first.At) { // a restored run may have the same revision
				return c.json(http.StatusAccepted, r)
			}
		}
	}
	return errOutcomeLost()
}

func stopRun(c *call) error {
	if _, err := c.write(fsm.StopRun{Group: c.param("group"), Run: c.runID()}); err != nil {
		return err
	}
	r, err := c.findRun(c.s.cfg.Cluster.State())
	if err != nil {
		return errOutcomeLost()
	}
	return c.json(http.StatusAccepted, r)
}

// runEvent tells that a run was asked for, or has ended.
func runEvent(c fsm.Change, r *fsm.Run) (client.Event, bool) {
	e := client.Event{Type: "run." + string(r.State), Group: r.Group, Template: r.Release.Template, Node: r.Node, Cron: r.Cron,
		Message: fmt.Sprintf("%s of group %s: %s%s", r.Title(), r.Group, r.State, because(r.Reason))}
	old, _ := c.Old().(*fsm.Run)
	if old == nil {
		e.Type, e.Actor = "run.created", r.Actor
	}
	return e, old == nil || old.State != r.State && r.State.Terminal()
}
