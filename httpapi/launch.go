package httpapi

import (
	"cmp"
	"slices"
	"strings"

	"github.com/oklog/ulid/v2"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/deploy/permit"
	"github.com/pacelinehq/paceline/internal/node/placement"
)

// launchAttempts bounds the rounds of simultaneous launches. In each, at most one of a group or on a node succeeds.
const launchAttempts = 64

func instances(s *fsm.State) *fsm.Table[fsm.Instance] { return &s.Instances }

// launchInstance chooses a node and proposes the launch. If that choice is out of date by then, it chooses again.
func launchInstance(c *call) error {
	var req client.LaunchRequest
	if err := c.body(&req, nil); err != nil {
		return err
	}
	if len(req.Environment) > 0 && !Access(c.caller.Role).allows(Deployer) {
		return fsm.Errorf(fsm.Forbidden, "", "", "extra variables require role %s, but the token has role %s", Deployer, c.caller.Role).
			WithHint("use a token with role %s, or omit the variables", Deployer)
	}

	for range launchAttempts {
		w, err := c.launchOnce(req)
		if err == nil {
			return reply(c, w, func(i *fsm.Instance) any { return shownInstance(c.s.cfg.Cluster.State(), i) })
		}
		if !isOvertaken(err) {
			return err
		}
	}
	return fsm.Errorf(fsm.Conflict, "group", c.param("group"), "cannot launch the instance: it was placed %d times, and other changes always came first", launchAttempts).
		WithHint("nothing was launched; try again")
}

// launchOnce recognizes a retry before it checks anything: the first request may have taken the last capacity.
func (c *call) launchOnce(req client.LaunchRequest) (w Written[fsm.Instance], err error) {
	s, err := c.fresh(c.s.cfg.Cluster.StrongState)
	if err != nil {
		return w, err
	}
	request, isRetry, err := patchRequest(c.ctx, s, fsm.LaunchOneInstance{}.Name(), true)
	if err != nil {
		return w, err
	}

	if !isRetry {
		cmd, err := c.draftLaunch(s, req)
		if err != nil {
			return w, err
		}
		w, err = propose(fsm.WithRequestID(c.ctx, request), c.s.cfg.Cluster, cmd, instances, cmd.ID)
		if err != nil || w.Row != nil {
			return w, err
		}
		s = c.s.cfg.Cluster.State() // a copy of the request was faster
	}
	return answeredBefore(s, request, instances, s.LaunchedBy(request)), nil
}

// draftLaunch returns the command for a state.
func (c *call) draftLaunch(s *fsm.State, req client.LaunchRequest) (fsm.LaunchOneInstance, error) {
	cmd := fsm.LaunchOneInstance{Group: c.param("group"), Environment: req.Environment}
	if err := s.CheckLevel(cmd); err != nil {
		return cmd, err
	}
	g, t, err := cmd.Check(s)
	if t != nil && (t.Driver != fsm.DriverDocker || s.Level() < fsm.LevelSafeguards) { // a container's deployer chooses its command anyway
		err = cmp.Or(c.checkLoaders(req.Environment), err)
	}
	if err != nil {
		return cmd, err
	}

	n, err := placement.Choose(s, placement.Request{Group: g, Template: t, Zone: req.Zone, Node: req.Node, Members: c.s.cfg.Status().Members})
	if err != nil {
		return cmd, err
	}

	cmd.Launch = fsm.Launch{ID: ulid.Make().String(), Node: n.Name, ChosenAt: s.Revision()}
	return cmd, nil
}

// checkLoaders refuses extra variables that make programs load code, unless this node allows them.
func (c *call) checkLoaders(environment map[string]string) error {
	isAllowed := func(name string) bool { return permit.AllowsVariable(c.s.cfg.AllowEnv, name) }
	refused := slices.DeleteFunc(fsm.Loaders(environment), isAllowed)
	if len(refused) == 0 {
		return nil
	}

	f := &faults{}
	for _, name := range refused {
		f.add("environment."+name, "can inject code into programs and is not allowed on this node")
	}
	return &fsm.Error{
		Kind: fsm.Invalid, Noun: "launch", Message: "is not valid", Fields: f.list,
		Hint: "omit it, or start every node with --allow-env " + strings.Join(refused, ","),
	}
}
