package httpapi

import (
	"cmp"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// Access is what a caller must be to use a route.
type Access string

// The levels of access, each with all that the ones before it may do.
const (
	// Public needs no token: probes and the description of the API.
	Public Access = "public"
	// Viewer may read.
	Viewer Access = fsm.RoleViewer
	// Operator may change how much runs, and where.
	Operator Access = fsm.RoleOperator
	// Deployer may change what runs, which is to run code.
	Deployer Access = fsm.RoleDeployer
	// Admin may change the cluster itself and take its whole state away.
	Admin Access = fsm.RoleAdmin
)

// Instance is what the token of an instance makes its caller. It is no level: it
// opens what the routes' table calls the instance's own, and nothing else.
const Instance Access = "instance"

// rank orders the levels; 0 is not a level.
func (a Access) rank() int {
	return slices.Index([]Access{Public, Viewer, Operator, Deployer, Admin}, a) + 1
}

// allows reports whether a caller of level a may use a route of level need. A
// route without a level is open to nobody.
func (a Access) allows(need Access) bool { return need.rank() > 0 && a.rank() >= need.rank() }

// admit decides whether the request may use its route, and as whom.
func (c *call) admit() error {
	need := c.route.access
	if need == Public {
		return nil
	}
	who, err := c.identify()
	if who != nil && err == nil && c.caller == nobody { // a request may be admitted again while it waits
		c.holder = c.holderOf(who)
		if err := c.holdConn(); err != nil {
			return err
		}
	}

	c.conn().SetAuthenticated(who != nil && who != anybody)
	switch {
	case err != nil:
		return err
	case who == nil:
		return fsm.Errorf(fsm.Unauthorized, "", "", "this request requires a token with role %s", need)
	}
	c.caller = who
	if Access(who.Role) == Instance {
		return nil // holderInstance has looked at the route
	}
	if !Access(who.Role).allows(need) {
		return fsm.Errorf(fsm.Forbidden, "", "", "this request requires role %s, but the token has role %s", need, who.Role).
			WithHint("use a token with role %s", need)
	}
	if need == Admin {
		err = c.s.Confirm(c.ctx, who, 0)
	} else if c.route.data != "" || need.allows(Operator) && !c.route.write {
		err = c.s.Confirm(c.ctx, who, DataPatience)
	}
	if err != nil {
		return err
	}
	if c.route.data != "" && !who.MayUseData(c.param("keyspace"), c.route.data == dataWrite) {
		return errNoData(c.param("keyspace"), need, c.route.data == dataWrite)
	}
	return c.admitNames()
}

// errNoData is the error for a token without the right to a keyspace's data, in a request that needs a role.
func errNoData(keyspace string, role Access, change bool) *fsm.Error {
	verb, right := "read", ":r"
	if change {
		verb, right = "change", ":rw"
	}
	return fsm.Errorf(fsm.Forbidden, "keyspace", keyspace, "this token has no permission to %s its data", verb).
		WithHint("create a token with access: paceline token create NAME --role %s --data %s%s", role, keyspace, right)
}

// admitNames refuses changes of groups that the token is not for. What is read of them is
// hidden where it may be secret.
func (c *call) admitNames() error {
	if !limitedToNames(c.caller, c.route) {
		return nil
	}
	noun, name, err := c.touches()
	if err != nil {
		return err
	}
	return c.checkReach(noun, name)
}

// checkReach asks [fsm.State.CheckReach] about the caller. It asks the state that the request has read last, so that
// a row is judged by the state that it comes from.
func (c *call) checkReach(noun, name string) error {
	return cmp.Or(c.lastRead, c.s.cfg.Cluster.State()).CheckReach(c.caller, fsm.Ref{Kind: noun, Name: name})
}

// reaches is checkReach for a caller that needs no reason.
func (c *call) reaches(noun, name string) bool { return c.checkReach(noun, name) == nil }

// limitedToNames reports whether a token may use a route only for the names that it covers.
func limitedToNames(t *fsm.Token, r *route) bool {
	return len(t.Groups) > 0 && !r.anyGroup && r.access.allows(Operator)
}

// scopedNouns are the parameters of a path that a token can be limited to.
var scopedNouns = []string{"group", "service", "template", "keyspace", "secret"}

// touches returns what the route's path names that tokens can be limited to; "" for the
// whole cluster.
func (c *call) touches() (noun, name string, err error) {
	for _, noun := range scopedNouns {
		if name := c.param(noun); name != "" {
			return noun, name, nil
		}
	}
	id := c.param("instance")
	if id == "" {
		return "", "", nil
	}
	i, err := c.s.cfg.Cluster.State().InstanceOrRun(id)
	if err != nil {
		s, err := c.fresh(c.s.cfg.Cluster.StrongState)
		if err != nil {
			return "", "", err
		}
		if i, err = s.InstanceOrRun(id); err != nil {
			return "", "", err
		}
	}
	return "group", i.Group, nil
}

// reveals reports whether the caller may see what a template keeps from viewers. A node that
// is cut off does not know whether his token is still good.
func (c *call) reveals(noun, name string) bool {
	sure := len(c.caller.Hash) == 0 || c.s.cfg.Cluster.Stale() < DataPatience
	return sure && Access(c.caller.Role).allows(Operator) && c.reaches(noun, name)
}

// checkArtifacts refuses the write of a template with an artifact that the caller may not use. From
// [fsm.LevelApplications] on, the command does that; below, it accepts one that only a copy from a backup uses.
func (c *call) checkArtifacts(t *fsm.Template) error {
	digests := t.Artifacts()
	if !c.route.write || len(c.caller.Groups) == 0 || len(digests) == 0 || c.s.cfg.Cluster.State().Level() >= fsm.LevelApplications {
		return nil
	}

	s, err := c.fresh(c.s.cfg.Cluster.StrongState)
	if err != nil {
		return err
	}
	for _, digest := range digests {
		if a, exists := s.Artifacts.Get(digest); exists && !s.MayUseArtifact(c.caller, a) {
			err := fsm.ErrNotCovered(c.caller, "artifact", digest).WithHint("upload it with this token: paceline artifact upload FILE")
			c.note(err)
			return err
		}
	}
	return nil
}
