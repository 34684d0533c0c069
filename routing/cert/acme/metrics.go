package acme

import (
	"errors"

	"github.com/mholt/acmez/v3/acme"
	"github.com/prometheus/client_golang/prometheus"
)

// The values of the label "result".
const (
	resultOK          = "ok"
	resultError       = "error"
	resultRefused     = "refused"
	resultRateLimited = "rate_limited"
)

// Metrics are those of a [Loop]. Only a leader updates them.
type Metrics struct {
	orders, registrations, imports *prometheus.CounterVec
	placed, waitTimeouts           prometheus.Counter
}

// NewMetrics registers the metrics.
func NewMetrics(reg prometheus.Registerer) (*Metrics, error) {
	m := &Metrics{
		orders: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "paceline_acme_attempts_total", Help: "Attempts of this node, as the leader, to obtain a certificate, by result: ok, refused, rate_limited or error.",
		}, []string{"result"}),
		registrations: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "paceline_acme_account_checks_total", Help: "Registrations, checks and updates of the ACME account by this node as the leader, by result: ok or error.",
		}, []string{"result"}),
		imports: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "paceline_certificate_imports_total", Help: "Certificates that this node read from secrets as the leader, by result: ok or error.",
		}, []string{"result"}),
		placed: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "paceline_acme_orders_total", Help: "New ACME orders that this node placed as the leader. Resumed orders do not count again.",
		}),
		waitTimeouts: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "paceline_acme_challenge_wait_timeouts_total", Help: "Challenges that were announced to the CA before every node answered them.",
		}),
	}

	for _, result := range []string{resultOK, resultError} {
		m.orders.WithLabelValues(result)
		m.registrations.WithLabelValues(result)
		m.imports.WithLabelValues(result)
	}
	m.orders.WithLabelValues(resultRefused)
	m.orders.WithLabelValues(resultRateLimited)

	return m, errors.Join(reg.Register(m.orders), reg.Register(m.registrations), reg.Register(m.imports), reg.Register(m.placed), reg.Register(m.waitTimeouts))
}

func resultOf(v verdict) string {
	switch {
	case v.code == codeOf(acme.ProblemTypeRateLimited):
		return resultRateLimited
	case v.refused:
		return resultRefused
	}
	return resultError
}
