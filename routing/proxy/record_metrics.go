package proxy

import (
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/internal/budget"
	"github.com/pacelinehq/paceline/routing/internal/measure"
	"github.com/pacelinehq/paceline/routing/loss"
)

// collector gives the counters to Prometheus. They are kept as plain atomics,
// because a request touches a dozen of them.
type collector struct{ p *Proxy }

var (
	groupLabel    = []string{"group"}
	instanceLabel = []string{"group", "instance"}

	descConnections = desc("connections", "Open client connections.")
	descTunnels     = desc("tunnels", "Open upgraded and TCP connections.")
	descAccepted    = desc("accepted_total", "Connections accepted.")
	descRefused     = desc("connections_refused_total", "Connections closed at once because traffic has used up its budget.")
	descMalformed   = desc("malformed_requests_total", "Requests rejected as invalid HTTP.")
	descSlowHeads   = desc("slow_heads_total", "Requests whose headers did not arrive in time.")
	descUnrouted    = desc("unrouted_requests_total", "Requests that matched no service.")
	descProbes      = desc("node_probes_total", "Probes of nodes with suspect instances, by result.", "result")
	descResets      = desc("connections_reset_total", "Connections and requests that were cut because their instance is gone, by cause: instance_lost or node_unreachable.", "cause")
	descPlanIndex   = desc("plan_index", "Index of the replicated state used to route requests.")

	descBudgetUsed  = desc("budget_used", "What traffic takes of its budget, by resource: files or bytes.", "resource")
	descBudgetLimit = desc("budget_limit", "The budget of traffic, by resource. Shedding begins at seven eighths of it.", "resource")
	descShed        = desc("shed_total", "Connections and requests shed for the budget, by action: idle_closed, refused or cut_off.", "action")

	descHandshakes       = desc("tls_handshakes_total", "Completed TLS handshakes, by type: full or resumed.", "type")
	descFailedHandshakes = desc("tls_handshake_failures_total", "Failed TLS handshakes, by reason.", "reason")
	descChallenges       = desc("acme_challenges_total", "Responses to ACME challenges, by type.", "type")
	descRedirects        = desc("https_redirects_total", "Requests redirected from HTTP to HTTPS.")
	descMisdirected      = desc("misdirected_requests_total", "Requests refused with 421 because their host has another certificate than their connection.")

	descRequests  = desc("requests_total", "Requests handled, by status class; \"none\" if no response was sent.", "group", "code")
	descDuration  = desc("request_seconds", "Time until the response headers; absent before the group's first request on this node.", groupLabel...)
	descInFlight  = desc("requests_in_flight", "Requests in flight.", groupLabel...)
	descWaiting   = desc("requests_waiting", "Requests and TCP connections waiting for an instance.", groupLabel...)
	descEndpoints = desc("endpoints", "Instances, by whether they receive requests.", "group", "state")
	descEvents    = desc("events_total", "Actions that the proxy took automatically, by event.", "group", "event")
	descReceived  = desc("answer_bytes_total", "Bytes in response bodies.", groupLabel...)
	descSent      = desc("request_bytes_total", "Bytes in request bodies.", groupLabel...)

	descInstanceRequests = desc("instance_requests_total", "Responses from an instance, by status class.", "group", "instance", "code")
	descInstanceDuration = desc("instance_request_seconds", "Time until an instance's response headers.", instanceLabel...)
	descInstanceFailures = desc("instance_failures_total", "Failed request attempts to an instance.", instanceLabel...)
	descInstanceInFlight = desc("instance_requests_in_flight", "Requests in flight from this node to an instance.", instanceLabel...)
	descInstanceEjected  = desc("instance_ejected", "Whether this node has ejected an instance from load balancing.", instanceLabel...)
)

func desc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("paceline_proxy_"+name, help, labels, nil)
}

// Describe implements [prometheus.Collector]. The collector is unchecked: its
// series come and go with services and instances.
func (c collector) Describe(chan<- *prometheus.Desc) {}

// Collect implements [prometheus.Collector].
func (c collector) Collect(ch chan<- prometheus.Metric) {
	p := c.p
	count := func(d *prometheus.Desc, v uint64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(v), labels...)
	}
	gauge := func(d *prometheus.Desc, v int64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(v), labels...)
	}
	gauge(descConnections, int64(p.conns.Len()))
	gauge(descTunnels, p.tunnels.Load())
	count(descAccepted, p.stats.accepted.Load())
	count(descRefused, p.stats.turnedAway.Load())
	count(descMalformed, p.stats.malformed.Load())
	count(descSlowHeads, p.stats.slowHeads.Load())
	count(descUnrouted, p.stats.unrouted.Load())
	collectHTTPS(&p.stats, count)
	collectBudget(p.budget, count, gauge)
	for result, name := range probeResults {
		count(descProbes, p.prober.results[result].Load(), name)
	}
	for cause := range loss.NumCauses {
		count(descResets, p.losses.checker.Resets(cause), cause.String())
	}
	pl := p.plans.current.Load()
	if pl == nil {
		return
	}
	gauge(descPlanIndex, int64(pl.index))
	for _, t := range pl.targets {
		collectService(t, count, gauge, ch)
		for _, u := range t.all {
			for class, name := range classNames {
				count(descInstanceRequests, u.stats.codes[class].Load(), t.group, u.id, name)
			}
			ch <- durations(descInstanceDuration, &u.stats, t.group, u.id)
			count(descInstanceFailures, u.stats.failures.Load(), t.group, u.id)
			gauge(descInstanceInFlight, u.stats.inflight.Load(), t.group, u.id)
			gauge(descInstanceEjected, boolInt(u.ejection.IsOut()), t.group, u.id)
		}
	}
}

var classNames = [6]string{"none", "1xx", "2xx", "3xx", "4xx", "5xx"}

func boolInt(b bool) int64 {
	if b {
		return 1
	}
	return 0
}

type (
	counterFunc func(d *prometheus.Desc, v uint64, labels ...string)
	gaugeFunc   func(d *prometheus.Desc, v int64, labels ...string)
)

func collectBudget(b *budget.Budget, count counterFunc, gauge gaugeFunc) {
	used, limit := b.Used(), b.Limit()
	gauge(descBudgetUsed, used.Files, "files")
	gauge(descBudgetUsed, used.Bytes, "bytes")
	gauge(descBudgetLimit, limit.Files, "files")
	gauge(descBudgetLimit, limit.Bytes, "bytes")
	for action := range budget.NumActions {
		count(descShed, b.Count(action), action.String())
	}
}

func collectHTTPS(stats *proxyCounters, count counterFunc) {
	count(descHandshakes, stats.handshakes.full.Load(), "full")
	count(descHandshakes, stats.handshakes.resumed.Load(), "resumed")
	for why := failureNoServerName; why < numHandshakeFailures; why++ {
		count(descFailedHandshakes, stats.handshakes.failed[why].Load(), why.String())
	}

	count(descChallenges, stats.challenges.Load(), fsm.ChallengeHTTP)
	count(descChallenges, stats.handshakes.challenges.Load(), fsm.ChallengeTLSALPN)
	count(descRedirects, stats.redirects.Load())
	count(descMisdirected, stats.misdirected.Load())
}

func collectService(t *target, count counterFunc, gauge gaugeFunc, ch chan<- prometheus.Metric) {
	for class, name := range classNames {
		count(descRequests, t.stats.codes[class].Load(), t.group, name)
	}
	gauge(descInFlight, t.stats.inflight.Load(), t.group)
	gauge(descWaiting, t.waiting(), t.group)
	gauge(descEndpoints, int64(len(t.ups)), t.group, "used")
	gauge(descEndpoints, int64(len(t.all)-len(t.ups)), t.group, "unused")
	count(descReceived, t.stats.received.Load(), t.group)
	count(descSent, t.stats.sent.Load(), t.group)
	e := &t.events
	retries, free, overBudget := t.budget.Counts()
	for name, v := range map[string]uint64{
		"retry": retries, "retry_unresponsive": free, "retry_over_budget": overBudget,
		"ejection": e.ejections.Load(), "ejection_capped": e.ejectionCapped.Load(),
		"queued": e.queued.Load(), "queue_full": e.queueFull.Load(), "queue_timeout": e.queueTimeouts.Load(), "wake": e.wakes.Load(),
		"asset_from_other_version": e.assetsFound.Load(), "upgrade": e.upgrades.Load(),
		"client_gone": e.clientGone.Load(), "cookie_refused": e.badCookies.Load(),
		"failure": t.stats.failures.Load(), "grpc_error": t.stats.grpcErrors.Load(), "shard_refused": e.shardRefusals.Load(),
	} {
		count(descEvents, v, t.group, name)
	}
	for why := deniedOther + 1; why < numDenials; why++ {
		count(descEvents, e.denied[why].Load(), t.group, denialEvents[why])
	}
	if t.stats.requests.Load() > 0 { // the histogram has more series than the rest of a group
		ch <- durations(descDuration, &t.stats, t.group)
	}
}

// The buckets that are exported: two an octave, from some 60 µs to a minute.
// More would be exact beyond what charts show, and cost every scrape.
const (
	exportEvery = measure.SubBuckets / 2
	exportFrom  = 2 * measure.SubBuckets
	exportTo    = 22 * measure.SubBuckets
)

// durations makes the histogram of the latencies that were counted.
func durations(d *prometheus.Desc, c *counters, labels ...string) prometheus.Metric {
	buckets, total := map[float64]uint64{}, uint64(0)
	counts := c.latency.Counts()
	for k, n := range counts {
		total += n
		if k >= exportFrom && k < exportTo && k%exportEvery == exportEvery-1 {
			buckets[measure.UpperBound(k).Seconds()] = total
		}
	}
	return prometheus.MustNewConstHistogram(d, total, time.Duration(c.latencySum.Load()).Seconds(), buckets, labels...)
}

// Sample pushes what policies can scale on, for each instance that this node routes to or
// runs: the mean "responseTime" in ms since the last call, and "inflight". Requests that
// wait for an instance count as in flight, in equal shares.
func (p *Proxy) Sample(node string, push func(group, instance, metric string, value float64)) {
	p.sampling.Lock()
	defer p.sampling.Unlock()
	pl, now := p.plans.current.Load(), p.clock.Now()
	if pl == nil {
		return
	}
	span := (now - p.sampled).Seconds()
	p.sampled = now
	if span <= 0 {
		return
	}
	pending := p.pending()
	earlier := p.predecessors().Instances
	for _, t := range pl.targets {
		t.arrivals.Mark(now)
		t.limited.Mark(now)
		t.markOutcomes(now)
		share := t.waitingShare()
		for _, u := range t.all {
			total, inFlight := u.stats.requests.Load(), float64(u.stats.inflight.Load())
			inFlight += float64(earlier[u.id].Requests + earlier[u.id].Streams)
			if share > 0 && slices.Contains(t.ups, u) {
				inFlight += share
			}
			if total == 0 && inFlight == 0 && u.Node != node {
				continue
			}
			sum := u.stats.latencySum.Load()
			before := u.lastSample
			u.lastSample = measure.Reading{Requests: total, Latency: sum}
			u.usage.Add(before, u.lastSample, time.Duration(span*float64(time.Second)))
			u.backlog.Judge(now, u.lastSample, pending[u.instance], len(pl.nodes))
			push(t.group, u.id, "inflight", inFlight)
			if n := total - before.Requests; n > 0 {
				mean := time.Duration((sum - before.Latency) / n)
				push(t.group, u.id, "responseTime", float64(mean)/float64(time.Millisecond))
			}
		}
	}
}

// waitingShare is the number of waiting requests for each instance in use.
func (t *target) waitingShare() float64 {
	if len(t.ups) == 0 {
		return 0
	}
	return float64(t.waiting()) / float64(len(t.ups))
}
