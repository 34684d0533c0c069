package backupapi

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/backup/backupschedule"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

// backupScheduleCollector exports the state of each backup schedule. Every node reports the same.
type backupScheduleCollector struct{ cluster api.Cluster }

// Collector returns the metrics of backup schedules.
func Collector(cluster api.Cluster) prometheus.Collector { return backupScheduleCollector{cluster} }

var (
	backupFailures = prometheus.NewDesc("paceline_backup_consecutive_failures",
		"Attempts of a backup schedule that have failed, or were incomplete, since its last success.", []string{"schedule"}, nil)
	backupLastSuccess = prometheus.NewDesc("paceline_backup_last_success_timestamp_seconds",
		"When the newest complete backup of a schedule was started; absent before the first success.", []string{"schedule"}, nil)
	backupLastSize = prometheus.NewDesc("paceline_backup_last_size_bytes",
		"Size of the newest complete backup of a schedule; absent before the first success.", []string{"schedule"}, nil)
	backupLastDuration = prometheus.NewDesc("paceline_backup_last_duration_seconds",
		"How long the newest complete backup of a schedule took; absent before the first success.", []string{"schedule"}, nil)
	backupNextStart = prometheus.NewDesc("paceline_backup_next_start_timestamp_seconds",
		"When the next backup of a schedule is due; absent while it is paused.", []string{"schedule"}, nil)
)

// Describe implements [prometheus.Collector].
func (backupScheduleCollector) Describe(out chan<- *prometheus.Desc) {
	for _, desc := range []*prometheus.Desc{backupFailures, backupLastSuccess, backupLastSize, backupLastDuration, backupNextStart} {
		out <- desc
	}
}

// Collect implements [prometheus.Collector].
func (c backupScheduleCollector) Collect(out chan<- prometheus.Metric) {
	for name, b := range c.cluster.State().BackupSchedules.All() {
		gauge := func(desc *prometheus.Desc, value float64) {
			out <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value, name)
		}

		gauge(backupFailures, float64(b.Status.Failures))
		if last := b.Status.LastSuccess; last.ID != 0 {
			gauge(backupLastSuccess, float64(last.StartedAt.Unix()))
			gauge(backupLastSize, float64(last.Bytes))
			gauge(backupLastDuration, last.EndedAt.Sub(last.StartedAt).Seconds())
		}
		if at := backupschedule.NextStart(b); !at.IsZero() {
			gauge(backupNextStart, float64(at.Unix()))
		}
	}
}
