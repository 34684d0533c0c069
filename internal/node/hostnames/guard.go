package hostnames

import (
	"context"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/instance/loss"
)

// guardEvery is how often the state is read for an instance that a relay has connections to.
const guardEvery = 250 * time.Millisecond

// label is what a relay keeps of its connection's instance. It returns that to later versions of the node, so fields
// may only be appended.
func (e endpoint) label() string { return e.instance.ID + "," + e.instance.Node + "," + e.address }

// Guard calls reset once the instance with a label is gone, by the rule of package loss. It also returns when ctx ends.
func (d *Directory) Guard(ctx context.Context, group, label string, reset func() (connections int)) {
	fields := strings.Split(label, ",")
	if len(fields) < 3 {
		return
	}
	instance, node, address := fields[0], fields[1], fields[2]

	for async.Tick(ctx, guardEvery) {
		suspicion, isSuspect := loss.Suspect(d.cluster, instance, node)
		if !isSuspect {
			continue
		}
		if cause, mustReset := d.losses.Confirm(ctx, suspicion, address); mustReset {
			d.losses.Record(group, instance, cause, reset())
			return
		}
		async.Sleep(ctx, loss.Pause)
	}
}

var descResets = prometheus.NewDesc("paceline_relay_connections_reset_total",
	"Connections by host name that were cut because their instance is gone, by cause: instance_lost or node_unreachable.", []string{"cause"}, nil)

// Describe implements [prometheus.Collector].
func (s *Service) Describe(ch chan<- *prometheus.Desc) { ch <- descResets }

// Collect implements [prometheus.Collector].
func (s *Service) Collect(ch chan<- prometheus.Metric) {
	for cause := range loss.NumCauses {
		ch <- prometheus.MustNewConstMetric(descResets, prometheus.CounterValue, float64(s.directory.losses.Resets(cause)), cause.String())
	}
}
