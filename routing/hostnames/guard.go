package hostnames

import (
	"context"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/routing/loss"
)

// guardEvery is how often the state is read for an instance that a relay has connections to.
const guardEvery = 250 * time.Millisecond

// label is what a relay keeps of its connection's instance. It returns that to later versions of the node, so fields
// may only be appended.
func (e endpoint) label() string { return e.instance.ID + "," + e.instance.Node + "," + e.address }

// Guard calls reset once the instance with a label is gone, by the rule of package loss, or no longer serves the
// relay's set. It also returns when ctx ends.
func (d *Directory) Guard(ctx context.Context, group, label string, reset func() (connections int)) {
	fields := strings.Split(label, ",")
	if len(fields) < 3 {
		return
	}
	instance, node, address := fields[0], fields[1], fields[2]

	var nextProbe time.Time
	for async.Tick(ctx, guardEvery) {
		if d.hasStoppedServing(group, instance) {
			d.recordNotServing(group, instance, reset())
			return
		}

		suspicion, isSuspect := d.suspect(group, instance, node)
		if !isSuspect || time.Now().Before(nextProbe) {
			continue
		}
		if cause, mustReset := d.losses.Confirm(ctx, suspicion, address); mustReset {
			d.losses.Record(group, instance, cause, reset())
			return
		}
		nextProbe = time.Now().Add(loss.Pause)
	}
}

var descResets = prometheus.NewDesc("paceline_relay_connections_reset_total",
	"Connections by host name that were cut because their instance is gone or no longer serves its set, by cause: instance_lost, node_unreachable or not_serving.", []string{"cause"}, nil)

// Describe implements [prometheus.Collector].
func (s *Service) Describe(ch chan<- *prometheus.Desc) { ch <- descResets }

// Collect implements [prometheus.Collector].
func (s *Service) Collect(ch chan<- prometheus.Metric) {
	for cause := range loss.NumCauses {
		ch <- prometheus.MustNewConstMetric(descResets, prometheus.CounterValue, float64(s.directory.losses.Resets(cause)), cause.String())
	}
	ch <- prometheus.MustNewConstMetric(descResets, prometheus.CounterValue, float64(s.directory.notServingResets.Load()), notServing)
}
