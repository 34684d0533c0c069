package volumeapi

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

// volumeCollector exports the volumes of the state, which are the same on every node.
type volumeCollector struct{ cluster api.Cluster }

// Collector returns the metrics of volumes.
func Collector(cluster api.Cluster) prometheus.Collector { return volumeCollector{cluster} }

var (
	volumeInfo = prometheus.NewDesc("paceline_volume_info",
		"1 for each volume, with its node and its state: pending, creating, ready, detached, unused, moving, node_down, missing or deleted.",
		[]string{"group", "volume", "node", "state"}, nil)
	volumeCopies = prometheus.NewDesc("paceline_volume_retired_copies",
		"Retired copies of a volume, which use disk space until they are deleted.", []string{"group", "volume"}, nil)
	volumeLastBackup = prometheus.NewDesc("paceline_volume_last_backup_timestamp_seconds",
		"When the last good backup of a volume was started; absent if none is known.", []string{"group", "volume"}, nil)
	volumeBackupEmpty = prometheus.NewDesc("paceline_volume_last_backup_empty",
		"1 for each volume whose files had no data in its last good backup.", []string{"group", "volume"}, nil)
	volumeBackupInfo = prometheus.NewDesc("paceline_volume_backup_info",
		"1 for each volume that has data, with the state of its backups: saved, excluded, unprotected or unknown.", []string{"group", "volume", "state"}, nil)
)

// Describe implements [prometheus.Collector].
func (volumeCollector) Describe(out chan<- *prometheus.Desc) {
	out <- volumeInfo
	out <- volumeCopies
	out <- volumeLastBackup
	out <- volumeBackupEmpty
	out <- volumeBackupInfo
}

// Collect implements [prometheus.Collector].
func (c volumeCollector) Collect(out chan<- prometheus.Metric) {
	s := c.cluster.State()
	for _, v := range withProtection(s, c.cluster.Now(), Views(s, "", Disks{})) {
		retired := 0
		for _, other := range v.Copies {
			if other.State == client.CopyRetired {
				retired++
			}
		}

		out <- prometheus.MustNewConstMetric(volumeInfo, prometheus.GaugeValue, 1, v.Group, v.Name, v.Node, v.State)
		out <- prometheus.MustNewConstMetric(volumeCopies, prometheus.GaugeValue, float64(retired), v.Group, v.Name)
		if v.Backup.State != "" {
			out <- prometheus.MustNewConstMetric(volumeBackupInfo, prometheus.GaugeValue, 1, v.Group, v.Name, v.Backup.State)
		}
		if !v.Backup.SavedAt.IsZero() {
			out <- prometheus.MustNewConstMetric(volumeLastBackup, prometheus.GaugeValue, float64(v.Backup.SavedAt.Unix()), v.Group, v.Name)
		}
		if v.Backup.Empty {
			out <- prometheus.MustNewConstMetric(volumeBackupEmpty, prometheus.GaugeValue, 1, v.Group, v.Name)
		}
	}
}
