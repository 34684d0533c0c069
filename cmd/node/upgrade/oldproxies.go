package upgrade

import (
	"maps"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/routing/oldproxy"
)

// reportLasts is how long a report counts. A proxy that is silent for longer has been killed.
const reportLasts = 3 * time.Second

// oldProxies is what a node knows of the proxies that it has replaced.
type oldProxies struct {
	mu      sync.Mutex
	reports map[string]notedReport
	// unknownUntil is when all of them have had the time to report to this process.
	unknownUntil time.Time
}

type notedReport struct {
	usage oldproxy.Usage
	at    time.Time
}

func (o *oldProxies) note(r report) {
	o.mu.Lock()
	defer o.mu.Unlock()

	if r.IsLast {
		delete(o.reports, r.ID)
		return
	}
	o.reports[r.ID] = notedReport{r.Usage, time.Now()}
}

// expect says for how long reports may still be missing.
func (o *oldProxies) expect(within time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.unknownUntil = time.Now().Add(within)
}

// forgetSilent drops old reports. o.mu is held.
func (o *oldProxies) forgetSilent() {
	maps.DeleteFunc(o.reports, func(_ string, r notedReport) bool { return time.Since(r.at) > reportLasts })
}

func (o *oldProxies) count() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.forgetSilent()
	return len(o.reports)
}

// usage adds up what they have open.
func (o *oldProxies) usage() oldproxy.Usage {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.forgetSilent()

	sum := oldproxy.Usage{IsUnknown: time.Now().Before(o.unknownUntil), Instances: map[string]oldproxy.InstanceUsage{}}
	for _, r := range o.reports {
		sum.Connections += r.usage.Connections
		sum.MemoryBytes += r.usage.MemoryBytes
		for id, one := range r.usage.Instances {
			all := sum.Instances[id]
			all.Requests += one.Requests
			all.Streams += one.Streams
			all.Routed = all.Routed || one.Routed
			sum.Instances[id] = all
		}
	}
	return sum
}

func (o *oldProxies) collectors() []prometheus.Collector {
	return []prometheus.Collector{
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "paceline_upgrade_old_proxies", Help: "Proxies from before an upgrade in place that have not ended yet.",
		}, func() float64 { return float64(o.count()) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "paceline_upgrade_old_connections", Help: "Client connections that were opened before an upgrade in place.",
		}, func() float64 { return float64(o.usage().Connections) }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "paceline_upgrade_old_memory_bytes", Help: "Resident memory of the processes from before an upgrade in place.",
		}, func() float64 { return float64(o.usage().MemoryBytes) }),
	}
}
