package httpapi

import (
	"context"
	"net/http"
	"net/netip"
	"regexp"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// AccessLogs has the requests that the nodes' proxies have received.
type AccessLogs interface {
	// AccessLog returns the newest records of all nodes that a query selects, newest first, and without a cursor.
	AccessLog(ctx context.Context, g *fsm.Group, q client.AccessLogQuery) (*client.AccessLog, error)
}

// maxAccessRecords bounds what one request fetches from each node, whatever its cursor says.
const maxAccessRecords = 2000

var statusFilterPattern = regexp.MustCompile(`^(|0|[1-5](\d\d|xx))$`)

func accessLogRoutes() []*route {
	return []*route{
		{id: "list-access-log", method: http.MethodGet, path: "/v1/groups/{group}/access-log", tag: "services",
			summary: "List the requests to a group's service on all nodes, newest first", access: Operator, paged: true,
			query: []param{
				{name: "since", kind: "integer", isTime: true, doc: "Only requests that ended at or after this time, in Unix milliseconds."},
				{name: "until", kind: "integer", isTime: true, doc: "Only requests that ended before this time, in Unix milliseconds."},
				{name: "status", kind: "string", doc: "Only responses with this status, such as 404, or of this class, such as 5xx."},
				{name: "client", kind: "string", doc: "Only requests from this IP address or CIDR range."},
				{name: "path", kind: "string", doc: "Only requests whose path begins with this text."},
			},
			answer: client.AccessLog{}, handle: listAccessLog},
	}
}

func listAccessLog(c *call) error {
	_, g, err := stateWith(c, c.group)
	if err != nil {
		return err
	}
	p, err := c.page()
	if err != nil {
		return err
	}
	q, err := c.accessLogQuery()
	if err != nil {
		return err
	}
	if c.s.cfg.AccessLogs == nil {
		return unavailable("does not serve access logs")
	}

	var out client.AccessLog
	timeOf := func(r client.AccessRecord) time.Time { return r.Time }
	out.Items, out.Next, err = newestFirst(p, timeOf, func(before time.Time, limit int) ([]client.AccessRecord, error) {
		q.Limit = min(limit, maxAccessRecords)
		if !before.IsZero() && (q.Until.IsZero() || before.Before(q.Until)) {
			q.Until = before
		}

		found, err := c.s.cfg.AccessLogs.AccessLog(c.ctx, g, q)
		if err != nil {
			return nil, err
		}
		out.Missing = found.Missing
		return found.Items, nil
	})
	return c.result(out, err)
}

func (c *call) accessLogQuery() (client.AccessLogQuery, error) {
	q := client.AccessLogQuery{Since: c.since(), Status: c.query.Get("status"), Client: c.query.Get("client"), Path: c.query.Get("path")}
	if until := c.number64("until"); until != 0 {
		q.Until = time.UnixMilli(until)
	}

	_, notAddr := netip.ParseAddr(q.Client)
	_, notRange := netip.ParsePrefix(q.Client)
	switch {
	case !statusFilterPattern.MatchString(q.Status):
		return q, invalidField("query", "", "status", "must be a status such as 404, or a class such as 5xx")
	case q.Client != "" && notAddr != nil && notRange != nil:
		return q, invalidField("query", "", "client", "must be an IP address, or a range such as 203.0.113.0/24")
	}
	return q, nil
}
