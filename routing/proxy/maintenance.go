package proxy

import (
	"cmp"
	"net/http"

	"github.com/pacelinehq/paceline/routing/internal/problem"
)

// declineForMaintenance responds to a request for a service in maintenance. The response is intended, so it is
// counted as an event, and neither as a request nor as a failure: rollouts, alerts and policies read those.
func (t *target) declineForMaintenance(to downstream, w *work) bool {
	t.events.maintenance.Add(1)

	m := t.stamp.maintenance
	return decline(to, w, nil, problem.Response{
		Status: http.StatusServiceUnavailable, Code: problem.CodeMaintenance, Message: "the service is down for maintenance",
		RetryAfter: m.RetryAfterOrDefault(), Page: cmp.Or(m.Page, t.spec.ErrorPage),
	})
}
