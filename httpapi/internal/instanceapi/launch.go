package instanceapi

import (
	"cmp"
	"crypto/rand"
	"slices"
	"strings"

	"github.com/oklog/ulid/v2"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/internal/jsonbody"
	"github.com/pacelinehq/paceline/scaling/deploy/permit"
)

// launchAttempts bounds the rounds of simultaneous launches. In each, at most one of a group or on a node succeeds.
const launchAttempts = 64

func instanceTable(s *fsm.State) *fsm.Table[fsm.Instance] { return &s.Instances }

// A launchKind is a way to launch one instance: in a group, or from a template.
type launchKind struct {
	// noun is the path parameter that names what is launched, and command the name of the command.
	noun, command string
	// draft returns the command for a state, and the ID of its instance.
	draft func(*api.Call, *fsm.State, client.LaunchRequest) (cmd fsm.Command, id string, err error)
}

func (h *Handlers) launchInstance(c *api.Call) error {
	return launch(c, launchKind{noun: "group", command: fsm.LaunchOneInstance{}.Name(), draft: h.draftLaunch})
}

func (h *Handlers) launchStandalone(c *api.Call) error {
	return launch(c, launchKind{noun: "template", command: fsm.LaunchStandalone{}.Name(), draft: h.draftStandalone})
}

// launch chooses a node and proposes the launch. If that choice is out of date by then, it chooses again.
func launch(c *api.Call, kind launchKind) error {
	var req client.LaunchRequest
	if err := c.Body(&req, nil); err != nil {
		return err
	}
	if len(req.Environment) > 0 && !c.HasRole(api.Deployer) {
		return fsm.Errorf(fsm.Forbidden, "", "", "extra variables require role %s, but the token has role %s", api.Deployer, c.Caller.Role).
			WithHint("use a token with role %s, or omit the variables", api.Deployer)
	}

	for range launchAttempts {
		w, err := launchOnce(c, kind, req)
		if err == nil {
			return api.Reply(c, w, func(i *fsm.Instance) any { return shownInstance(c.Cluster().State(), i) })
		}
		if !api.IsOvertaken(err) {
			return err
		}
	}
	return fsm.Errorf(fsm.Conflict, kind.noun, c.Param(kind.noun), "cannot launch the instance: it was placed %d times, and other changes always came first", launchAttempts).
		WithHint("nothing was launched; try again")
}

// launchOnce recognizes a retry before it checks anything: the first request may have taken the last capacity.
func launchOnce(c *api.Call, kind launchKind, req client.LaunchRequest) (w api.Written[fsm.Instance], err error) {
	s, err := c.StrongState()
	if err != nil {
		return w, err
	}
	request, isRetry, err := api.AttemptID(c.Ctx, s, kind.command, true)
	if err != nil {
		return w, err
	}

	if !isRetry {
		cmd, id, err := kind.draft(c, s, req)
		if err != nil {
			return w, err
		}
		w, err = api.Propose(fsm.WithRequestID(c.Ctx, request), c.Cluster(), cmd, instanceTable, id)
		if err != nil || w.Row != nil {
			return w, err
		}
		s = c.Cluster().State() // a copy of the request was faster
	}
	return api.AnsweredBefore(s, request, instanceTable, s.LaunchedBy(request)), nil
}

func (h *Handlers) draftLaunch(c *api.Call, s *fsm.State, req client.LaunchRequest) (fsm.Command, string, error) {
	cmd := fsm.LaunchOneInstance{Group: c.Param("group"), Environment: req.Environment}
	var err error
	cmd.Launch, err = h.place(c, s, req, cmd.Check)
	return cmd, cmd.ID, err
}

func (h *Handlers) draftStandalone(c *api.Call, s *fsm.State, req client.LaunchRequest) (fsm.Command, string, error) {
	template := c.Param("template")
	cmd := fsm.LaunchStandalone{Template: template, Group: standaloneName(template), Environment: req.Environment}
	if err := c.CheckReach(fsm.KindGroup, cmd.Group); err != nil {
		return nil, "", err
	}

	var err error
	cmd.Launch, err = h.place(c, s, req, cmd.Check)
	return cmd, cmd.ID, err
}

// standaloneName returns a new name for a group of one, such as web-7qk3zn2a.
func standaloneName(template string) string {
	const maxName, suffixLength = 63, 8
	suffix := strings.ToLower(rand.Text()[:suffixLength])
	return template[:min(len(template), maxName-suffixLength-1)] + "-" + suffix
}

// place chooses the node of a launch. check returns the launch's group and template, or why it is refused.
func (h *Handlers) place(c *api.Call, s *fsm.State, req client.LaunchRequest, check func(*fsm.State) (*fsm.Group, *fsm.Template, error)) (fsm.Launch, error) {
	g, t, err := check(s)
	if t != nil && t.Driver != fsm.DriverDocker { // a container's deployer chooses its command anyway
		err = cmp.Or(h.checkLoaders(req.Environment), err)
	}
	if err != nil {
		return fsm.Launch{}, err
	}

	wanted := placement{Group: g, Template: t, Zone: req.Zone, Node: req.Node, Members: h.deps.Status().Members}
	n, err := wanted.choose(s)
	if err != nil {
		return fsm.Launch{}, err
	}
	return fsm.Launch{ID: ulid.Make().String(), Node: n.Name, ChosenAt: s.Revision()}, nil
}

// checkLoaders refuses extra variables that make programs load code, unless this node allows them.
func (h *Handlers) checkLoaders(environment map[string]string) error {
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
