package proxy

import (
	"cmp"
	"net/http"
)

// declineForMaintenance responds to a request for a service in maintenance. The response is intended, so it is
// counted as an event, and neither as a request nor as a failure: rollouts, alerts and policies read those.
func (t *target) declineForMaintenance(to downstream, w *work) bool {
	t.events.maintenance.Add(1)

	m := t.stamp.maintenance
	return decline(to, w, nil, problem{
		status: http.StatusServiceUnavailable, code: codeMaintenance, message: "the service is down for maintenance",
		retryAfter: m.RetryAfterOrDefault(), page: cmp.Or(m.Page, t.spec.ErrorPage),
	})
}
