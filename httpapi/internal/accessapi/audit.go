package accessapi

import (
	"context"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

// AuditTrail records who has changed what.
type AuditTrail interface {
	// List returns the records that a query asks for, newest first.
	List(ctx context.Context, q client.AuditQuery) (*client.AuditList, error)
	// Verify compares the trails of all nodes.
	Verify(ctx context.Context) (*client.AuditReport, error)
	// Note adds a record that only this node has.
	Note(r fsm.AuditRecord)
}

// AuditRoutes returns the routes of the audit trail.
func (h *Handlers) AuditRoutes() []*api.Route {
	const tag = "audit"
	return []*api.Route{
		{ID: "list-audit", Method: http.MethodGet, Path: "/v1/audit", Tag: tag, Summary: "List audit records, newest first", Access: api.Admin, Paged: true,
			Query: []api.Param{
				api.SinceParam, {Name: "until", Kind: "integer", IsTime: true, Doc: "Only records before this time, in Unix milliseconds."},
				{Name: "actor", Kind: "string", Doc: "Only actions of this token or cluster component."},
				{Name: "via", Kind: "string", Doc: "Only requests received by this node."},
				{Name: "name", Kind: "string", Doc: "Only changes to the group, template, node or other resource with this name."},
				{Name: "refused", Kind: "boolean", Doc: "Only rejected requests."},
			},
			Answer: client.AuditList{}, Handle: h.withAudit(h.listAudit)},
		{ID: "verify-audit", Method: http.MethodGet, Path: "/v1/audit/verify", Tag: tag, Summary: "Compare the audit trails of all nodes", Access: api.Admin,
			Answer: client.AuditReport{}, Handle: h.withAudit(h.verifyAudit)},
	}
}

func (h *Handlers) listAudit(c *api.Call) error {
	p, err := c.Page()
	if err != nil {
		return err
	}
	q := client.AuditQuery{
		Since: c.Query.Since(), Actor: c.Query.Get("actor"), Via: c.Query.Get("via"), Name: c.Query.Get("name"), Refused: c.Query.Flag("refused"),
	}
	if until := c.Query.Number64("until"); until != 0 {
		q.Until = time.UnixMilli(until)
	}

	var out client.AuditList
	timeOf := func(r fsm.AuditRecord) time.Time { return r.Time }
	out.Items, out.Next, err = api.NewestFirst(p, timeOf, func(before time.Time, limit int) ([]fsm.AuditRecord, error) {
		q.Limit = limit
		if !before.IsZero() && (q.Until.IsZero() || before.Before(q.Until)) {
			q.Until = before
		}
		found, err := h.deps.Audit.List(c.Ctx, q)
		if err != nil {
			return nil, err
		}
		out.Missing = found.Missing
		return found.Items, nil
	})
	return c.Result(out, err)
}

func (h *Handlers) verifyAudit(c *api.Call) error {
	c.Unhurried()
	return c.Result(h.deps.Audit.Verify(c.Ctx))
}

func errNoAudit(node string) error {
	return fsm.Errorf(fsm.Unavailable, "node", node, "has no audit trail")
}
