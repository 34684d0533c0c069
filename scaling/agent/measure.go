package agent

import (
	"context"
	"iter"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// measure hands what running instances use to the sink, until ctx ends.
func (a *Agent) measure(ctx context.Context) {
	tick := time.NewTicker(a.cfg.SampleEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			for _, id := range a.known() {
				a.measureOne(ctx, id)
			}
		}
	}
}

func (a *Agent) measureOne(ctx context.Context, id string) {
	w := a.worker(id)
	if w == nil {
		return
	}
	row, d := w.row(), w.serving.Load()
	if row == nil || d == nil {
		return
	}
	u, err := (*d).Stats(ctx, id)
	if err != nil {
		return // it has just ended
	}
	w.usage.Store(&u)
	if u.HasCPU {
		a.cfg.Metrics(row.Group, id, "cpu", u.CPUPercent)
	}
	a.cfg.Metrics(row.Group, id, "memory", u.MemoryPercent)
}

// Usage yields what the running instances of this node used when they were last measured.
func (a *Agent) Usage() iter.Seq2[*fsm.Instance, driver.Usage] {
	return func(yield func(*fsm.Instance, driver.Usage) bool) {
		for _, id := range a.known() {
			w := a.worker(id)
			if w == nil {
				continue
			}

			row, u := w.row(), w.usage.Load()
			isMeasured := row != nil && u != nil && w.serving.Load() != nil
			if isMeasured && !yield(row, *u) {
				return
			}
		}
	}
}

var (
	usageLabels = []string{"group", "instance"}
	cpuUsed     = prometheus.NewDesc("paceline_instance_cpu_percent", "CPU usage of an instance on this node, as seen by scaling policies.", usageLabels, nil)
	memoryUsed  = prometheus.NewDesc("paceline_instance_memory_percent", "Memory usage of an instance on this node, as seen by scaling policies.", usageLabels, nil)
	bytesUsed   = prometheus.NewDesc("paceline_instance_memory_bytes", "Resident memory of an instance on this node.", usageLabels, nil)
	filesUsed   = prometheus.NewDesc("paceline_instance_open_fds", "Open file descriptors of the instance's process that is closest to its limit.", usageLabels, nil)
	filesLimit  = prometheus.NewDesc("paceline_instance_max_fds", "Limit of file descriptors of the instance's process that is closest to it.", usageLabels, nil)
)

// Describe implements [prometheus.Collector].
func (a *Agent) Describe(to chan<- *prometheus.Desc) { prometheus.DescribeByCollect(a, to) }

// Collect implements [prometheus.Collector] for what the instances used when
// they were last measured.
func (a *Agent) Collect(to chan<- prometheus.Metric) {
	for row, u := range a.Usage() {
		gauge := func(d *prometheus.Desc, v float64) {
			to <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, row.Group, row.ID)
		}
		if u.HasCPU {
			gauge(cpuUsed, u.CPUPercent)
		}
		gauge(memoryUsed, u.MemoryPercent)
		gauge(bytesUsed, float64(u.RSSBytes))
		if u.OpenFilesLimit > 0 {
			gauge(filesUsed, float64(u.OpenFiles))
			gauge(filesLimit, float64(u.OpenFilesLimit))
		}
	}
}
