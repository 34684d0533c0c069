package rolloutapi

import (
	"fmt"
	"net/http"
	"strconv"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

var runTarget = &api.Target{Table: fsm.TableRuns, Key: runKey}

// RunRoutes returns the routes of runs.
func RunRoutes() []*api.Route {
	const tag, all, one = "rollouts", "/v1/groups/{group}/runs", "/v1/groups/{group}/runs/{run}"
	answer := func(a fsm.RunAnswer, summary string) *api.Route {
		return &api.Route{ID: string(a) + "-run", Method: http.MethodPost, Path: one + "/" + string(a), Tag: tag, Summary: summary,
			Access: api.Deployer, Write: true, Target: runTarget, Answer: fsm.Rollout{},
			Handle: func(c *api.Call) error {
				return steerRollout(c, fsm.AnswerRun{Group: c.Param("group"), Run: runID(c), Answer: a})
			}}
	}
	return []*api.Route{
		{ID: "list-runs", Method: http.MethodGet, Path: all, Tag: tag, Summary: "List a group's runs, newest first",
			Access: api.Viewer, Read: true, Paged: true, Answer: client.List[fsm.Run]{}, Handle: listRuns},
		{ID: "start-run", Method: http.MethodPost, Path: all, Tag: tag, Summary: "Run a command once, with the program, settings and secrets of the group's version",
			Access: api.Deployer, Write: true, Body: client.RunRequest{}, Answer: fsm.Run{}, Status: http.StatusAccepted, Target: api.GroupTarget, Handle: startRun},
		{ID: "get-run", Method: http.MethodGet, Path: one, Tag: tag, Summary: "Read a run",
			Access: api.Viewer, Read: true, Answer: fsm.Run{}, ETag: api.ETagOfRow, Handle: func(c *api.Call) error { return api.Show(c, findRun) }},
		{ID: "stop-run", Method: http.MethodPost, Path: one + "/stop", Tag: tag, Summary: "Stop a run",
			Access: api.Operator, Write: true, Answer: fsm.Run{}, Status: http.StatusAccepted, Target: runTarget, Handle: stopRun},
		answer(fsm.RetryRun, "Retry the runFirst command that a paused rollout is waiting on"),
		answer(fsm.AcceptRun, "Accept as successful the runFirst command that a paused rollout is waiting on"),
	}
}

func runID(c *api.Call) int {
	id, _ := strconv.Atoi(c.Param("run")) // no run has the id 0
	return id
}

func runKey(c *api.Call) string { return fmt.Sprintf("%s/%016d", c.Param("group"), runID(c)) }

func findRun(c *api.Call, s *fsm.State) (*fsm.Run, error) {
	return s.LookupRun(c.Param("group"), runID(c))
}

func listRuns(c *api.Call) error {
	p, s, g, err := c.GroupPage()
	if err != nil {
		return err
	}
	return api.ListPage(c, p, s.Runs.Backward(g.Name+"/"), p.Beyond(), nil)
}

func startRun(c *api.Call) error {
	if err := c.RefuseOldClient("start a run"); err != nil { // it could not read the output afterwards
		return err
	}

	var req client.RunRequest
	if err := c.Body(&req, nil); err != nil {
		return err
	}
	spec := fsm.RunSpec{Command: req.Command, OwnCommand: req.OwnCommand, Args: req.Args, Timeout: req.Timeout, Resources: req.Resources}
	return CreateRun(c, fsm.StartRun{Group: c.Param("group"), RunSpec: spec, Version: req.Version, Interactive: req.Interactive, User: req.User})
}

// CreateRun proposes a command that creates a run. A request that is sent again gets the run that it has made.
func CreateRun(c *api.Call, command fsm.Command) error {
	res, err := c.Write(command)
	if err != nil {
		return err
	}
	if r, is := res.Value.(*fsm.Run); is {
		return c.JSON(http.StatusAccepted, r)
	}
	s := c.Cluster().State()
	if first, ok := s.Requests.Get(fsm.RequestIDFrom(c.Ctx)); ok {
		for _, r := range s.Runs.Backward(c.Param("group") + "/") {
			if r.FirstRevision == first.Revision && r.CreatedAt.Equal(first.At) { // a restored run may have the same revision
				return c.JSON(http.StatusAccepted, r)
			}
		}
	}
	return api.ErrOutcomeLost()
}

func stopRun(c *api.Call) error {
	if _, err := c.Write(fsm.StopRun{Group: c.Param("group"), Run: runID(c)}); err != nil {
		return err
	}
	r, err := findRun(c, c.Cluster().State())
	if err != nil {
		return api.ErrOutcomeLost()
	}
	return c.JSON(http.StatusAccepted, r)
}
