package volumes

import "github.com/prometheus/client_golang/prometheus"

var volumeBytes = prometheus.NewDesc("paceline_volume_bytes",
	"Disk space that a volume on this node used when it was last measured, about every 10 minutes; absent if unknown.", []string{"group", "volume"}, nil)

// Describe implements [prometheus.Collector].
func (m *Manager) Describe(out chan<- *prometheus.Desc) { out <- volumeBytes }

// Collect implements [prometheus.Collector]. It does not touch the disk.
func (m *Manager) Collect(out chan<- prometheus.Metric) {
	for group, vs := range m.cfg.Cluster.State().VolumeSets.All() {
		for _, v := range vs.Volumes {
			u := m.sizes.usageOf(IdentityOf(group, v))
			if u != nil && vs.Node == m.cfg.Node {
				out <- prometheus.MustNewConstMetric(volumeBytes, prometheus.GaugeValue, float64(u.Bytes), group, v.Name)
			}
		}
	}
}
