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
	byResult := func(opts prometheus.CounterOpts, results ...string) *prometheus.CounterVec {
		counters := prometheus.NewCounterVec(opts, []string{"result"})
		for _, result := range results {
			counters.WithLabelValues(result)
		}
		return counters
	}

	m := &Metrics{
		orders: byResult(prometheus.CounterOpts{
			Name: "paceline_acme_attempts_total", Help: "Attempts of this node, as the leader, to obtain a certificate, by result: ok, refused, rate_limited or error.",
		}, resultOK, resultRefused, resultRateLimited, resultError),
		registrations: byResult(prometheus.CounterOpts{
			Name: "paceline_acme_account_checks_total", Help: "Registrations, checks and updates of the ACME account by this node as the leader, by result: ok or error.",
		}, resultOK, resultError),
		imports: byResult(prometheus.CounterOpts{
			Name: "paceline_certificate_imports_total", Help: "Certificates that this node read from secrets as the leader, by result: ok or error.",
		}, resultOK, resultError),
		placed: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "paceline_acme_orders_total", Help: "New ACME orders that this node placed as the leader. Resumed orders do not count again.",
		}),
		waitTimeouts: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "paceline_acme_challenge_wait_timeouts_total", Help: "Challenges that were announced to the CA before every node answered them.",
		}),
	}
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
