package trafficapi

import (
	"context"
	"net/http"
	"net/netip"
	"regexp"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

// AccessLogs has the requests that the nodes' proxies have received.
type AccessLogs interface {
	// AccessLog returns the newest records of all nodes that a query selects, newest first, and without a cursor.
	AccessLog(ctx context.Context, g *fsm.Group, q client.AccessLogQuery) (*client.AccessLog, error)
}

// maxAccessRecords bounds what one request fetches from each node, whatever its cursor says.
const maxAccessRecords = 2000

var (
	statusFilterPattern = regexp.MustCompile(`^(|0|[1-5](\d\d|xx))$`)
	traceFilterPattern  = regexp.MustCompile(`^(|[0-9a-f]{32})$`)
)

// AccessLogRoutes returns the route of the access log.
func (h *Handlers) AccessLogRoutes() []*api.Route {
	return []*api.Route{
		{ID: "list-access-log", Method: http.MethodGet, Path: "/v1/groups/{group}/access-log", Tag: "services",
			Summary: "List the requests to a group's service on all nodes, newest first", Access: api.Operator, Paged: true,
			Query: []api.Param{
				{Name: "since", Kind: "integer", IsTime: true, Doc: "Only requests that ended at or after this time, in Unix milliseconds."},
				{Name: "until", Kind: "integer", IsTime: true, Doc: "Only requests that ended before this time, in Unix milliseconds."},
				{Name: "status", Kind: "string", Doc: "Only responses with this status, such as 404, or of this class, such as 5xx."},
				{Name: "client", Kind: "string", Doc: "Only requests from this IP address or CIDR range."},
				{Name: "path", Kind: "string", Doc: "Only requests whose path begins with this text."},
				{Name: "trace", Kind: "string", Doc: "Only requests of the trace with this ID, which has 32 hexadecimal digits."},
			},
			Answer: client.AccessLog{}, Handle: h.listAccessLog},
	}
}

func (h *Handlers) listAccessLog(c *api.Call) error {
	_, g, err := api.StateWith(c, api.FindGroup)
	if err != nil {
		return err
	}
	p, err := c.Page()
	if err != nil {
		return err
	}
	q, err := accessLogQuery(c)
	if err != nil {
		return err
	}

	var out client.AccessLog
	timeOf := func(r client.AccessRecord) time.Time { return r.Time }
	out.Items, out.Next, err = api.NewestFirst(p, timeOf, func(before time.Time, limit int) ([]client.AccessRecord, error) {
		q.Limit = min(limit, maxAccessRecords)
		if !before.IsZero() && (q.Until.IsZero() || before.Before(q.Until)) {
			q.Until = before
		}

		found, err := h.deps.AccessLogs.AccessLog(c.Ctx, g, q)
		if err != nil {
			return nil, err
		}
		out.Missing = found.Missing
		return found.Items, nil
	})
	return c.Result(out, err)
}

func accessLogQuery(c *api.Call) (client.AccessLogQuery, error) {
	q := client.AccessLogQuery{Since: c.Query.Since(), Status: c.Query.Get("status"), Client: c.Query.Get("client"), Path: c.Query.Get("path")}
	q.TraceID = strings.ToLower(c.Query.Get("trace"))
	if until := c.Query.Number64("until"); until != 0 {
		q.Until = time.UnixMilli(until)
	}

	_, notAddr := netip.ParseAddr(q.Client)
	_, notRange := netip.ParsePrefix(q.Client)
	switch {
	case !statusFilterPattern.MatchString(q.Status):
		return q, api.InvalidField("query", "", "status", "must be a status such as 404, or a class such as 5xx")
	case q.Client != "" && notAddr != nil && notRange != nil:
		return q, api.InvalidField("query", "", "client", "must be an IP address, or a range such as 203.0.113.0/24")
	case !traceFilterPattern.MatchString(q.TraceID):
		return q, api.InvalidField("query", "", "trace", "must be 32 hexadecimal digits, such as the second part of a traceparent header")
	}
	return q, nil
}
