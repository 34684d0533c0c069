package cronapi

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/scaling/cron"
)

// cronCollector exports the state of each cron. Every node reports the same.
type cronCollector struct{ cluster api.Cluster }

// Collector returns the metrics of crons.
func Collector(cluster api.Cluster) prometheus.Collector { return cronCollector{cluster} }

var (
	cronResults = prometheus.NewDesc("paceline_cron_results_total",
		"Starts of a cron by outcome: succeeded, failed, unknown, missed, skipped or canceled.", []string{"group", "cron", "outcome"}, nil)
	cronLastSuccess = prometheus.NewDesc("paceline_cron_last_success_timestamp_seconds",
		"When a run of a cron last succeeded; absent before the first success.", []string{"group", "cron"}, nil)
	cronNextStart = prometheus.NewDesc("paceline_cron_next_start_timestamp_seconds",
		"When the next run of a cron is scheduled; absent while it is paused.", []string{"group", "cron"}, nil)
)

// Describe implements [prometheus.Collector].
func (cronCollector) Describe(out chan<- *prometheus.Desc) {
	out <- cronResults
	out <- cronLastSuccess
	out <- cronNextStart
}

// Collect implements [prometheus.Collector].
func (c cronCollector) Collect(out chan<- prometheus.Metric) {
	for _, row := range c.cluster.State().Crons.All() {
		totals := row.Status.Totals
		for outcome, n := range map[fsm.CronOutcome]int{
			fsm.CronSucceeded: totals.Succeeded, fsm.CronFailed: totals.Failed, fsm.CronUnknown: totals.Unknown,
			fsm.CronMissed: totals.Missed, fsm.CronSkipped: totals.Skipped, fsm.CronCanceled: totals.Canceled,
		} {
			out <- prometheus.MustNewConstMetric(cronResults, prometheus.CounterValue, float64(n), row.Group, row.Name, string(outcome))
		}

		if at := row.Status.LastSuccessAt; !at.IsZero() {
			out <- prometheus.MustNewConstMetric(cronLastSuccess, prometheus.GaugeValue, float64(at.Unix()), row.Group, row.Name)
		}
		if at := cron.NextStart(row); !at.IsZero() {
			out <- prometheus.MustNewConstMetric(cronNextStart, prometheus.GaugeValue, float64(at.Unix()), row.Group, row.Name)
		}
	}
}
