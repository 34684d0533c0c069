package proxy_test

import (
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/pacelinehq/paceline/fsm"
)

// The counters of a service are there as long as the service.
func TestMetrics(t *testing.T) {
	f := newFleet(t, fsm.Service{})
	f.handler("i1", echo)
	f.ask(post("hello")).want(t, 200, "*")
	f.ask("GARBAGE\r\n\r\n").want(t, 400, "*")
	f.quiet()
	if problems, err := testutil.GatherAndLint(f.metrics); err != nil || len(problems) > 0 {
		t.Errorf("%v %v", problems, err)
	}
	want := `
# HELP paceline_proxy_instance_requests_in_flight Requests in flight from this node to an instance.
# TYPE paceline_proxy_instance_requests_in_flight gauge
paceline_proxy_instance_requests_in_flight{group="web",instance="i1"} 0
# HELP paceline_proxy_malformed_requests_total Requests rejected as invalid HTTP.
# TYPE paceline_proxy_malformed_requests_total counter
paceline_proxy_malformed_requests_total 1
# HELP paceline_proxy_request_bytes_total Bytes in request bodies.
# TYPE paceline_proxy_request_bytes_total counter
paceline_proxy_request_bytes_total{group="web"} 5
# HELP paceline_proxy_requests_total Requests handled, by status class; "none" if no response was sent.
# TYPE paceline_proxy_requests_total counter
paceline_proxy_requests_total{code="1xx",group="web"} 0
paceline_proxy_requests_total{code="2xx",group="web"} 1
paceline_proxy_requests_total{code="3xx",group="web"} 0
paceline_proxy_requests_total{code="4xx",group="web"} 0
paceline_proxy_requests_total{code="5xx",group="web"} 0
paceline_proxy_requests_total{code="none",group="web"} 0
`
	names := []string{
		"paceline_proxy_requests_total", "paceline_proxy_instance_requests_in_flight", "paceline_proxy_malformed_requests_total",
		"paceline_proxy_request_bytes_total",
	}
	if err := testutil.GatherAndCompare(f.metrics, strings.NewReader(want), names...); err != nil {
		t.Error(err)
	}
	f.Group("web", nil)
	f.sync()
	if n, err := testutil.GatherAndCount(f.metrics, names...); n != 1 || err != nil {
		t.Errorf("%d series are left of a service that is gone, %v", n-1, err)
	}
	if n := f.p.Services(); n != 0 {
		t.Errorf("%d services are remembered", n)
	}
	f.Group("web", &fsm.Service{})
	f.sync()
	f.ask(get).want(t, 200, "*")
	samples := map[string]float64{}
	f.p.Sample("n1", func(group, instance, metric string, v float64) { samples[group+instance+metric] = v })
	if samples["webi1responseTime"] <= 0 {
		t.Errorf("samples: %v", samples)
	}
}

func TestOnlyTheHistogramOfAGroupWaitsForItsFirstRequest(t *testing.T) {
	f := newFleet(t, fsm.Service{})
	f.handler("i1", echo)
	count := func(names ...string) int {
		n, err := testutil.GatherAndCount(f.metrics, names...)
		if err != nil {
			t.Fatal(err)
		}
		return n
	}

	const histogram = "paceline_proxy_request_seconds"
	idle := count()
	if count(histogram) != 0 {
		t.Error("an idle group has a histogram")
	}

	f.ask(get).want(t, 200, "*")
	f.quiet()
	if histograms, added := count(histogram), count()-idle; histograms != 1 || added != 1 {
		t.Errorf("after the first request: %d histograms among %d new metrics, want 1 and 1", histograms, added)
	}
}
