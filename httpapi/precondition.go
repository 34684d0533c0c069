package httpapi

import (
	"context"
	"errors"
	"net/http"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
)

// target is the row that If-Match and If-None-Match of a route are about.
type target struct {
	table string
	key   func(*call) string
}

func inPath(param string) func(*call) string {
	return func(c *call) string { return c.param(param) }
}

// The targets of routes. They are never changed.
var (
	artifactTarget       = &target{fsm.TableArtifacts, (*call).digest}
	backupScheduleTarget = &target{fsm.TableBackupSchedules, inPath("schedule")}
	cronTarget           = &target{fsm.TableCrons, (*call).cronKey}
	groupTarget          = &target{fsm.TableGroups, inPath("group")}
	instanceTarget       = &target{fsm.TableInstances, inPath("instance")}
	invitationTarget     = &target{fsm.TableInvitations, inPath("invitation")}
	keyspaceTarget       = &target{fsm.TableKeyspaces, inPath("keyspace")}
	maintenanceTarget    = &target{fsm.TableMaintenances, inPath("group")}
	nodeTarget           = &target{fsm.TableNodes, inPath("node")}
	notifierTarget       = &target{fsm.TableNotifiers, inPath("notifier")}
	poolTarget           = &target{fsm.TableNodePools, inPath("pool")}
	runTarget            = &target{fsm.TableRuns, (*call).runKey}
	secretTarget         = &target{fsm.TableSecrets, inPath("secret")}
	suspensionTarget     = &target{fsm.TableSuspensions, (*call).policyKey}
	tokenTarget          = &target{fsm.TableTokens, inPath("token")}
	volumeTarget         = &target{fsm.TableVolumeSets, inPath("group")}
)

// acceptsPreconditions reports whether a write honors If-Match and If-None-Match. All others refuse them.
func (r *route) acceptsPreconditions() bool { return r.conditional || r.target != nil }

// isOneCommand is false for an operation that has several steps, or no command. The log neither remembers nor checks it.
func (r *route) isOneCommand() bool { return !r.noted && r.target != invitationTarget }

// handleConditionally calls the handler, unless the request has a precondition that is false or has no meaning.
func (c *call) handleConditionally() error {
	header := preconditionHeader(c.gin.Request.Header)
	switch {
	case header == "" || c.route.method == http.MethodGet || c.route.path == "unmatched":
		return c.route.handle(c)
	case !c.route.acceptsPreconditions():
		return invalidField("request", "", header, "is not supported by this operation").WithHint("nothing was changed; omit the header")
	case c.route.conditional:
		return c.failedCondition(c.route.handle(c))
	}

	if err := c.checkTarget(); err != nil {
		return err
	}
	return c.failedCondition(c.route.handle(c))
}

// preconditionHeader returns the name of a precondition that a request has, or "".
func preconditionHeader(h http.Header) string {
	for _, name := range []string{"If-Match", "If-None-Match"} {
		if headerLines(h, name) != "" {
			return name
		}
	}
	return ""
}

// headerLines returns all lines of a header as one list.
func headerLines(h http.Header, name string) string { return strings.Join(h[name], ", ") }

// checkTarget checks the precondition against a strong state, before the handler has any effect. From feature
// level 12, the handler's command carries it too, so that no other write can come between.
func (c *call) checkTarget() error {
	want, err := c.wantedRevision()
	if err != nil {
		return err
	}
	s, err := c.fresh(c.s.cfg.Cluster.StrongState)
	if err != nil {
		return err
	}

	isOneCommand := c.route.isOneCommand()
	isRetry := isOneCommand && s.Requests.Has(fsm.RequestIDFrom(c.ctx))
	p := fsm.Precondition{Table: c.route.target.table, Key: c.route.target.key(c), Revision: *want}
	if err := p.Check(s, c.s.cfg.Cluster.Now()); err != nil && !isRetry {
		err = c.refusedPrecondition(err)
		if !c.route.noted {
			c.note(err)
		}
		return err
	}

	c.index = 0 // the response reflects a later state
	if isOneCommand && s.Level() >= fsm.LevelSafeguards {
		c.ctx = context.WithValue(c.ctx, preconditionKey{}, p)
	}
	return nil
}

// refusedPrecondition returns 412, or the 404 that the request would get without its precondition.
func (c *call) refusedPrecondition(err error) error {
	e, is := errors.AsType[*fsm.Error](err)
	if is && e.Message == "does not exist" && c.route.method != http.MethodPut {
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

// wantedRevision returns the revision that If-Match or If-None-Match asks for: nil for none,
// 0 for "must not exist", and [fsm.AnyRevision] for "must exist".
func (c *call) wantedRevision() (*uint64, error) {
	h := c.gin.Request.Header
	match, none := headerLines(h, "If-Match"), headerLines(h, "If-None-Match")
	switch {
	case match == "" && none == "":
		return nil, nil
	case match != "" && none != "":
		return nil, invalidField("request", "", "If-Match", "cannot be combined with If-None-Match")
	case none == "*":
		return new(uint64), nil
	case none != "":
		return nil, invalidField("request", "", "If-None-Match", "must be * on a write (create only)")
	}

	revision, isNumber := parseTag(match)
	switch {
	case match == "*":
		return new(uint64(fsm.AnyRevision)), nil
	case isNumber && revision != 0 && revision != fsm.AnyRevision:
		return &revision, nil
	case wellFormedTag(match):
		return nil, fsm.Errorf(fsm.StaleRevision, "resource", "", "does not match the ETag %s", match).
			WithHint("read it again and send its current ETag")
	}
	return nil, invalidField("request", "", "If-Match", `must be * or one ETag of this resource, such as "42"`)
}

// condition returns the IfRevision of a conditional route's command. A write that fails without its row
// anyway needs no exists.
func (c *call) condition(exists func(*fsm.State) bool) (*uint64, error) {
	want, err := c.wantedRevision()
	switch {
	case err != nil || want == nil || *want != fsm.AnyRevision:
		return want, err
	case exists == nil:
		return nil, nil
	case c.s.cfg.Cluster.State().Level() >= fsm.LevelTruth:
		return want, nil
	}

	// The nodes of this level do not know AnyRevision.
	return nil, c.confirmRefusal(func(s *fsm.State) error {
		if exists(s) {
			return nil
		}
		return fsm.Errorf(fsm.StaleRevision, "resource", "", "does not exist").WithHint("omit If-Match to create it")
	})
}

// failedCondition turns "it exists already" into a failed precondition (412) if the request
// has an If-None-Match.
func (c *call) failedCondition(err error) error {
	e, is := errors.AsType[*fsm.Error](err)
	if !is || !isExisting(e) || c.gin.Request.Header.Get("If-None-Match") == "" {
		return err
	}

	refined := *e
	refined.Kind = fsm.StaleRevision
	return &refined
}
