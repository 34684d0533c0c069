package api

import (
	"context"
	"errors"
	"net/http"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
)

// Target is the row that If-Match and If-None-Match of a route are about.
type Target struct {
	Table string
	Key   func(*Call) string
}

// GroupTarget is the group that the path names.
var GroupTarget = &Target{Table: fsm.TableGroups, Key: InPath("group")}

// InPath returns a function that reads a parameter of the path.
func InPath(param string) func(*Call) string {
	return func(c *Call) string { return c.Param(param) }
}

// AcceptsPreconditions reports whether a write honors If-Match and If-None-Match. All others refuse them.
func (r *Route) AcceptsPreconditions() bool { return r.Conditional || r.Target != nil }

// IsOneCommand is false for an operation that has several steps, or no command. The log neither remembers nor checks it.
func (r *Route) IsOneCommand() bool {
	return !r.Noted && (r.Target == nil || r.Target.Table != fsm.TableInvitations)
}

// handleConditionally calls the handler, unless the request has a precondition that is false or has no meaning.
func handleConditionally(c *Call) error {
	header := preconditionHeader(c.gin.Request.Header)
	switch {
	case header == "" || c.Route.Method == http.MethodGet || c.Route.Path == "unmatched":
		return c.Route.Handle(c)
	case !c.Route.AcceptsPreconditions():
		return InvalidField("request", "", header, "is not supported by this operation").WithHint("nothing was changed; omit the header")
	case c.Route.Conditional:
		return c.failedCondition(c.Route.Handle(c))
	}

	if err := checkTarget(c); err != nil {
		return err
	}
	return c.failedCondition(c.Route.Handle(c))
}

// preconditionHeader returns the name of a precondition that a request has, or "".
func preconditionHeader(h http.Header) string {
	for _, name := range []string{"If-Match", "If-None-Match"} {
		if HeaderLines(h, name) != "" {
			return name
		}
	}
	return ""
}

// HeaderLines returns all lines of a header as one list.
func HeaderLines(h http.Header, name string) string { return strings.Join(h[name], ", ") }

// checkTarget checks the precondition against a strong state, before the handler has any effect. The handler's
// command carries it too, so that no other write can come between.
func checkTarget(c *Call) error {
	want, err := c.WantedRevision()
	if err != nil {
		return err
	}
	s, err := c.StrongState()
	if err != nil {
		return err
	}

	isOneCommand := c.Route.IsOneCommand()
	isRetry := isOneCommand && s.Requests.Has(fsm.RequestIDFrom(c.Ctx))
	p := fsm.Precondition{Table: c.Route.Target.Table, Key: c.Route.Target.Key(c), Revision: *want}
	if err := p.Check(s, c.s.cfg.Cluster.Now()); err != nil && !isRetry {
		err = refusedPrecondition(c, err)
		if !c.Route.Noted {
			c.Note(err)
		}
		return err
	}

	c.Index = 0 // the response reflects a later state
	if isOneCommand {
		c.Ctx = context.WithValue(c.Ctx, preconditionKey{}, p)
	}
	return nil
}

// refusedPrecondition returns 412, or the 404 that the request would get without its precondition.
func refusedPrecondition(c *Call, err error) error {
	e, is := errors.AsType[*fsm.Error](err)
	if is && e.Message == "does not exist" && c.Route.Method != http.MethodPut {
		return fsm.Errorf(fsm.NotFound, e.Noun, e.Key, "does not exist")
	}
	return c.failedCondition(err)
}

// preconditionKey has the [fsm.Precondition] of a request in its context.
type preconditionKey struct{}

// guardedCluster adds the precondition of a request to the commands that its handler proposes.
type guardedCluster struct{ Cluster }

// Propose implements [Cluster].
func (g guardedCluster) Propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error) {
	if p, has := ctx.Value(preconditionKey{}).(fsm.Precondition); has {
		cmd = p.Guard(cmd)
	}
	return g.Cluster.Propose(ctx, cmd)
}

// WantedRevision returns the revision that If-Match or If-None-Match asks for: nil for none,
// 0 for "must not exist", and [fsm.AnyRevision] for "must exist".
func (c *Call) WantedRevision() (*uint64, error) {
	h := c.gin.Request.Header
	match, none := HeaderLines(h, "If-Match"), HeaderLines(h, "If-None-Match")
	switch {
	case match == "" && none == "":
		return nil, nil
	case match != "" && none != "":
		return nil, InvalidField("request", "", "If-Match", "cannot be combined with If-None-Match")
	case none == "*":
		return new(uint64), nil
	case none != "":
		return nil, InvalidField("request", "", "If-None-Match", "must be * on a write (create only)")
	}

	revision, isNumber := ParseTag(match)
	switch {
	case match == "*":
		return new(uint64(fsm.AnyRevision)), nil
	case isNumber && revision != 0 && revision != fsm.AnyRevision:
		return &revision, nil
	case wellFormedTag(match):
		return nil, fsm.Errorf(fsm.StaleRevision, "resource", "", "does not match the ETag %s", match).
			WithHint("read it again and send its current ETag")
	}
	return nil, InvalidField("request", "", "If-Match", `must be * or one ETag of this resource, such as "42"`)
}

// Condition is [Call.WantedRevision] for a write that fails without its row anyway, so "must exist" is no condition.
func (c *Call) Condition() (*uint64, error) {
	want, err := c.WantedRevision()
	if want != nil && *want == fsm.AnyRevision {
		return nil, nil
	}
	return want, err
}

// failedCondition turns "it exists already" into a failed precondition (412) if the request
// has an If-None-Match.
func (c *Call) failedCondition(err error) error {
	e, is := errors.AsType[*fsm.Error](err)
	if !is || !IsExisting(e) || c.gin.Request.Header.Get("If-None-Match") == "" {
		return err
	}

	refined := *e
	refined.Kind = fsm.StaleRevision
	return &refined
}
