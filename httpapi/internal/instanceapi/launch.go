package instanceapi

import (
	"cmp"
	"slices"
	"strings"

	"github.com/oklog/ulid/v2"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/internal/jsonbody"
	"github.com/pacelinehq/paceline/internal/deploy/permit"
	"github.com/pacelinehq/paceline/internal/node/placement"
)

// launchAttempts bounds the rounds of simultaneous launches. In each, at most one of a group or on a node succeeds.
const launchAttempts = 64

func instanceTable(s *fsm.State) *fsm.Table[fsm.Instance] { return &s.Instances }

// launchInstance chooses a node and proposes the launch. If that choice is out of date by then, it chooses again.
func (h *Handlers) launchInstance(c *api.Call) error {
	var req client.LaunchRequest
	if err := c.Body(&req, nil); err != nil {
		return err
	}
	if len(req.Environment) > 0 && !c.HasRole(api.Deployer) {
		return fsm.Errorf(fsm.Forbidden, "", "", "extra variables require role %s, but the token has role %s", api.Deployer, c.Caller.Role).
			WithHint("use a token with role %s, or omit the variables", api.Deployer)
	}

	for range launchAttempts {
		w, err := h.launchOnce(c, req)
		if err == nil {
			return api.Reply(c, w, func(i *fsm.Instance) any { return shownInstance(c.Cluster().State(), i) })
		}
		if !api.IsOvertaken(err) {
			return err
		}
	}
	return fsm.Errorf(fsm.Conflict, "group", c.Param("group"), "cannot launch the instance: it was placed %d times, and other changes always came first", launchAttempts).
		WithHint("nothing was launched; try again")
}

// launchOnce recognizes a retry before it checks anything: the first request may have taken the last capacity.
func (h *Handlers) launchOnce(c *api.Call, req client.LaunchRequest) (w api.Written[fsm.Instance], err error) {
	s, err := c.StrongState()
	if err != nil {
		return w, err
	}
	request, isRetry, err := api.AttemptID(c.Ctx, s, fsm.LaunchOneInstance{}.Name(), true)
	if err != nil {
		return w, err
	}

	if !isRetry {
		cmd, err := h.draftLaunch(c, s, req)
		if err != nil {
			return w, err
		}
		w, err = api.Propose(fsm.WithRequestID(c.Ctx, request), c.Cluster(), cmd, instanceTable, cmd.ID)
		if err != nil || w.Row != nil {
			return w, err
		}
		s = c.Cluster().State() // a copy of the request was faster
	}
	return api.AnsweredBefore(s, request, instanceTable, s.LaunchedBy(request)), nil
}

// draftLaunch returns the command for a state.
func (h *Handlers) draftLaunch(c *api.Call, s *fsm.State, req client.LaunchRequest) (fsm.LaunchOneInstance, error) {
	cmd := fsm.LaunchOneInstance{Group: c.Param("group"), Environment: req.Environment}
	if err := s.CheckLevel(cmd); err != nil {
		return cmd, err
	}
	g, t, err := cmd.Check(s)
	if t != nil && (t.Driver != fsm.DriverDocker || s.Level() < fsm.LevelSafeguards) { // a container's deployer chooses its command anyway
		err = cmp.Or(h.checkLoaders(c, req.Environment), err)
	}
	if err != nil {
		return cmd, err
	}

	n, err := placement.Choose(s, placement.Request{Group: g, Template: t, Zone: req.Zone, Node: req.Node, Members: h.deps.Status().Members})
	if err != nil {
		return cmd, err
	}

	cmd.Launch = fsm.Launch{ID: ulid.Make().String(), Node: n.Name, ChosenAt: s.Revision()}
	return cmd, nil
}

// checkLoaders refuses extra variables that make programs load code, unless this node allows them.
func (h *Handlers) checkLoaders(c *api.Call, environment map[string]string) error {
	isAllowed := func(name string) bool { return permit.AllowsVariable(h.deps.AllowEnv, name) }
	refused := slices.DeleteFunc(fsm.Loaders(environment), isAllowed)
	if len(refused) == 0 {
		return nil
	}

	f := &jsonbody.Faults{}
	for _, name := range refused {
		f.Add("environment."+name, "can inject code into programs and is not allowed on this node")
	}
	return &fsm.Error{
		Kind: fsm.Invalid, Noun: "launch", Message: "is not valid", Fields: f.List,
		Hint: "omit it, or start every node with --allow-env " + strings.Join(refused, ","),
	}
}
