package httpapi

import (
	"context"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// AuditTrail tells who has changed what.
type AuditTrail interface {
	// List returns the records that a query asks for, newest first.
	List(ctx context.Context, q client.AuditQuery) (*client.AuditList, error)
	// Verify compares the trails of all nodes.
	Verify(ctx context.Context) (*client.AuditReport, error)
	// Note takes what only this node knows.
	Note(r fsm.AuditRecord)
}

func auditRoutes() []*route {
	const tag = "audit"
	return []*route{
		{id: "list-audit", method: http.MethodGet, path: "/v1/audit", tag: tag, summary: "List audit records, newest first", access: Admin, paged: true,
			query: []param{
				sinceParam, {name: "until", kind: "integer", isTime: true, doc: "Only records before this time, in Unix milliseconds."},
				{name: "actor", kind: "string", doc: "Only actions of this token or cluster component."},
				{name: "via", kind: "string", doc: "Only requests received by this node."},
				{name: "name", kind: "string", doc: "Only changes to the group, template, node or other resource with this name."},
				{name: "refused", kind: "boolean", doc: "Only rejected requests."},
			},
			answer: client.AuditList{}, handle: listAudit},
		{id: "verify-audit", method: http.MethodGet, path: "/v1/audit/verify", tag: tag, summary: "Compare the audit trails of all nodes", access: Admin,
			answer: client.AuditReport{}, handle: verifyAudit},
	}
}

func listAudit(c *call) error {
	if c.s.cfg.Audit == nil {
		return errNoAudit(c.s.cfg.Node)
	}
	p, err := c.page()
	if err != nil {
		return err
	}
	q := client.AuditQuery{
		Since: c.since(), Actor: c.query.Get("actor"), Via: c.query.Get("via"), Name: c.query.Get("name"), Refused: c.flag("refused"),
	}
	if until := c.number64("until"); until != 0 {
		q.Until = time.UnixMilli(until)
	}

	var out client.AuditList
	timeOf := func(r fsm.AuditRecord) time.Time { return r.Time }
	out.Items, out.Next, err = newestFirst(p, timeOf, func(before time.Time, limit int) ([]fsm.AuditRecord, error) {
		q.Limit = limit
		if !before.IsZero() && (q.Until.IsZero() || before.Before(q.Until)) {
			q.Until = before
		}
		found, err := c.s.cfg.Audit.List(c.ctx, q)
		if err != nil {
			return nil, err
		}
		out.Missing = found.Missing
		return found.Items, nil
	})
	return c.result(out, err)
}

func verifyAudit(c *call) error {
	if c.s.cfg.Audit == nil {
		return errNoAudit(c.s.cfg.Node)
	}
	c.unhurried()
	return c.result(c.s.cfg.Audit.Verify(c.ctx))
}

func errNoAudit(node string) error {
	return fsm.Errorf(fsm.Unavailable, "node", node, "has no audit trail")
}

// namingParams are the parameters of paths that say what a request is about; the first that a path has counts.
var namingParams = func() []string {
	params := []string{"group", "service"}
	for _, k := range fsm.ResourceKinds() {
		params = append(params, pathParams(k.Path)...)
	}
	return append(params, "node", "token", "instance", "invitation")
}()

// client says where the request came from, and what it is about.
func (c *call) client() fsm.Client {
	remote, _ := addresses(c.gin.Request)
	from := fsm.Client{Address: remote.String(), Route: c.route.id, Request: c.requestID}
	for _, noun := range namingParams {
		if name := c.param(noun); fsm.ValidName(name) { // a stranger may write anything there
			from.Name = name
			break
		}
	}
	return from
}

// note tells the audit trail how a request ended that no command stands for.
func (c *call) note(err error) {
	if c.s.cfg.Audit != nil {
		c.s.cfg.Audit.Note(fsm.AuditRecord{Actor: c.caller.Label(), Client: c.client(), Refused: fsm.KindOf(err)})
	}
}
