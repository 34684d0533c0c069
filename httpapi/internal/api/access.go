package api

import (
	"cmp"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// Access is the role that a route requires.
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

// Instance is the role of an instance's token. It is not a level: it
// opens only the routes with [Route.Own], for the instance's own resources.
const Instance Access = "instance"

// rankOf orders the levels; 0 is not a level.
func rankOf(a Access) int {
	return slices.Index([]Access{Public, Viewer, Operator, Deployer, Admin}, a) + 1
}

// hasLevel reports whether a caller of level a may use a route of level need. A
// route without a level is open to nobody.
func hasLevel(a Access, need Access) bool { return rankOf(need) > 0 && rankOf(a) >= rankOf(need) }

// Admit decides whether the request may use its route, and as whom.
func (c *Call) Admit() error {
	need := c.Route.Access
	if need == Public {
		return nil
	}
	who, err := identify(c)
	if who != nil && err == nil && c.Caller == nobody { // a request may be admitted again while it waits
		c.holder = holderOf(c, who)
		if err := holdConn(c); err != nil {
			return err
		}
	}

	connOf(c).SetAuthenticated(who != nil && who != anybody)
	switch {
	case err != nil:
		return err
	case who == nil:
		return fsm.Errorf(fsm.Unauthorized, "", "", "this request requires a token with role %s", need)
	}
	c.Caller = who
	if Access(who.Role) == Instance {
		return nil // holderInstance has looked at the route
	}
	if !hasLevel(Access(who.Role), need) {
		return fsm.Errorf(fsm.Forbidden, "", "", "this request requires role %s, but the token has role %s", need, who.Role).
			WithHint("use a token with role %s", need)
	}
	if need == Admin {
		err = c.s.Confirm(c.Ctx, who, 0)
	} else if c.Route.Data != "" || hasLevel(need, Operator) && !c.Route.Write {
		err = c.s.Confirm(c.Ctx, who, DataPatience)
	}
	if err != nil {
		return err
	}
	if c.Route.Data != "" && !who.MayUseData(c.Param("keyspace"), c.Route.Data == DataWrite) {
		return ErrNoData(c.Param("keyspace"), need, c.Route.Data == DataWrite)
	}
	return admitNames(c)
}

// ErrNoData is the error for a token without the right to a keyspace's data, in a request that needs a role.
func ErrNoData(keyspace string, role Access, change bool) *fsm.Error {
	verb, right := "read", ":r"
	if change {
		verb, right = "change", ":rw"
	}
	return fsm.Errorf(fsm.Forbidden, "keyspace", keyspace, "this token has no permission to %s its data", verb).
		WithHint("create a token with access: paceline token create NAME --role %s --data %s%s", role, keyspace, right)
}

// admitNames refuses a change to a resource that the token does not cover. Reads pass, and their handlers hide secret values.
func admitNames(c *Call) error {
	if !limitedToNames(c.Caller, c.Route) {
		return nil
	}
	noun, name, err := touches(c)
	if err != nil {
		return err
	}
	return c.CheckReach(noun, name)
}

// CheckReach asks [fsm.State.CheckReach] about the caller. It asks the state that the request has read last, so that
// a row is judged by the state that it comes from.
func (c *Call) CheckReach(noun, name string) error {
	return cmp.Or(c.LastRead, c.s.cfg.Cluster.State()).CheckReach(c.Caller, fsm.Ref{Kind: noun, Name: name})
}

// Reaches reports whether [Call.CheckReach] passes.
func (c *Call) Reaches(noun, name string) bool { return c.CheckReach(noun, name) == nil }

// limitedToNames reports whether a token may use a route only for the names that it covers.
func limitedToNames(t *fsm.Token, r *Route) bool {
	return len(t.Groups) > 0 && !r.AnyGroup && hasLevel(r.Access, Operator)
}

// scopedNouns are the parameters of a path that a token can be limited to.
var scopedNouns = []string{"group", "service", "template", "keyspace", "secret"}

// touches returns the resource in the route's path that tokens can be limited to; "" for the whole cluster.
func touches(c *Call) (noun, name string, err error) {
	for _, noun := range scopedNouns {
		if name := c.Param(noun); name != "" {
			return noun, name, nil
		}
	}
	id := c.Param("instance")
	if id == "" {
		return "", "", nil
	}
	i, err := c.s.cfg.Cluster.State().InstanceOrRun(id)
	if err != nil {
		s, err := c.StrongState()
		if err != nil {
			return "", "", err
		}
		if i, err = s.InstanceOrRun(id); err != nil {
			return "", "", err
		}
	}
	return "group", i.Group, nil
}

// Reveals reports whether the caller may see the values that are hidden from viewers. A node that is cut off hides them,
// because it cannot know whether the token is still valid.
func (c *Call) Reveals(noun, name string) bool {
	sure := len(c.Caller.Hash) == 0 || c.s.cfg.Cluster.Stale() < DataPatience
	return sure && c.HasRole(Operator) && c.Reaches(noun, name)
}

// HasRole reports whether the caller has at least a role.
func (c *Call) HasRole(need Access) bool { return hasLevel(Access(c.Caller.Role), need) }

// ScopeOf returns the names for which [Call.Admit] lets a token use a route, or why there are none.
func ScopeOf(t *fsm.Token, r *Route) (scope client.RouteScope, whyNot string) {
	if !hasLevel(Access(t.Role), r.Access) {
		return scope, "requires the role " + string(r.Access)
	}
	if limitedToNames(t, r) {
		scope.Names = t.Groups
		if !slices.ContainsFunc(PathParams(r.Path), func(p string) bool { return p == "instance" || slices.Contains(scopedNouns, p) }) {
			return scope, "requires a token that is not limited to some groups"
		}
	}
	if r.Data != "" && Access(t.Role) != Admin {
		for _, right := range t.Data {
			if pattern, how, _ := strings.Cut(right, ":"); how == "rw" || r.Data == DataRead {
				scope.Data = append(scope.Data, pattern)
			}
		}
		if len(scope.Data) == 0 {
			return scope, "requires access to the data of a keyspace"
		}
	}
	return scope, ""
}
