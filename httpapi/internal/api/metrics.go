package api

import (
	"cmp"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/internal/sys/connlimit"
	"github.com/pacelinehq/paceline/internal/sys/fairlimit"
)

// metrics counts requests by route. Every series is in the first scrape, at
// zero: a series that appears with the first error cannot be alerted on. They take
// a megabyte, so those of a route are made at its first request or at that scrape.
type metrics struct {
	requests *prometheus.CounterVec
	latency  *prometheus.HistogramVec
	inFlight *prometheus.GaugeVec
	byRoute  map[*Route]func() *routeMetrics
}

type routeMetrics struct {
	codes    [6]prometheus.Counter // by hundred
	latency  prometheus.Observer
	inFlight prometheus.Gauge
}

var classes = [6]string{1: "1xx", 2: "2xx", 3: "3xx", 4: "4xx", 5: "5xx"}

func newMetrics(reg prometheus.Registerer, routes []*Route, conns *connlimit.Limiter, waits waitPools) (*metrics, error) {
	labels := []string{"route", "method"}
	m := &metrics{
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "paceline_http_requests_total", Help: "Requests handled, by route, method and status class.",
		}, append(labels, "code")),
		latency: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "paceline_http_request_seconds", Help: "Request duration, excluding blocking reads and streams.",
			Buckets: []float64{.0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 5},
		}, labels),
		inFlight: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "paceline_http_requests_in_flight", Help: "Requests in flight.",
		}, labels),
		byRoute: map[*Route]func() *routeMetrics{},
	}
	open := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "paceline_http_connections", Help: "Open connections to the API.",
	}, func() float64 { return float64(conns.Usage().Open) })
	evicted := prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "paceline_http_connections_evicted_total", Help: "Connections without a token that were closed because the API was at its limit.",
	}, func() float64 { return float64(conns.Usage().Evicted) })

	for _, c := range append(limitMetrics(conns, waits), m, open, evicted) {
		if err := reg.Register(c); err != nil {
			return nil, err
		}
	}
	for _, r := range routes {
		m.add(r)
	}
	return m, nil
}

// limitMetrics returns the series of the limits that are shared between tokens.
func limitMetrics(conns *connlimit.Limiter, waits waitPools) []prometheus.Collector {
	used := func(pool *fairlimit.Pool, opts prometheus.GaugeOpts) prometheus.Collector {
		return prometheus.NewGaugeFunc(opts, func() float64 { return float64(pool.Usage().Used) })
	}
	refused := func() float64 {
		return float64(conns.Claims().Refused + waits.blocked.Usage().Refused + waits.streams.Usage().Refused + waits.watchers.Usage().Refused)
	}

	return []prometheus.Collector{
		used(waits.blocked, prometheus.GaugeOpts{
			Name: "paceline_http_blocking_reads", Help: "Blocking reads that are waiting, excluding those of services.",
		}),
		used(waits.streams, prometheus.GaugeOpts{
			Name: "paceline_http_streams", Help: "Open event and log streams.",
		}),
		used(waits.watchers, prometheus.GaugeOpts{
			Name: "paceline_http_service_watchers", Help: "Clients watching a service with a blocking read or a stream.",
		}),
		prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: "paceline_http_limit_refusals_total", Help: "Requests refused at the limit of connections, blocking reads, streams or service watchers.",
		}, refused),
	}
}

// Describe implements [prometheus.Collector] for the series of routes.
func (m *metrics) Describe(descs chan<- *prometheus.Desc) {
	m.requests.Describe(descs)
	m.latency.Describe(descs)
	m.inFlight.Describe(descs)
}

// Collect implements [prometheus.Collector].
func (m *metrics) Collect(out chan<- prometheus.Metric) {
	for _, makeSeries := range m.byRoute {
		makeSeries()
	}
	m.requests.Collect(out)
	m.latency.Collect(out)
	m.inFlight.Collect(out)
}

// add gives a route its series. It must not be called once requests are served, or metrics collected.
func (m *metrics) add(r *Route) {
	path, method := r.Path, cmp.Or(r.Method, "any") // the web UI changes its path afterwards
	m.byRoute[r] = sync.OnceValue(func() *routeMetrics { return m.newSeries(path, method) })
}

func (m *metrics) newSeries(path, method string) *routeMetrics {
	rm := &routeMetrics{
		latency:  m.latency.WithLabelValues(path, method),
		inFlight: m.inFlight.WithLabelValues(path, method),
	}
	for class := 2; class <= 5; class++ {
		rm.codes[class] = m.requests.WithLabelValues(path, method, classes[class])
	}
	return rm
}

// alias counts a route under the series of another.
func (m *metrics) alias(r, as *Route) { m.byRoute[r] = m.byRoute[as] }

func (m *metrics) of(r *Route) *routeMetrics { return m.byRoute[r]() }

func (m *routeMetrics) count(status int, took time.Duration, untimed bool) {
	m.codes[min(max(status/100, 2), 5)].Inc()
	if !untimed {
		m.latency.Observe(took.Seconds())
	}
}
