package certstore

import "github.com/prometheus/client_golang/prometheus"

var (
	expiryDesc = prometheus.NewDesc("paceline_certificate_expiry_timestamp_seconds",
		"When the certificate that this node serves for a host expires, as a Unix time.", []string{"host"}, nil)
	notBeforeDesc = prometheus.NewDesc("paceline_certificate_not_before_timestamp_seconds",
		"When the certificate that this node serves for a host became valid, as a Unix time.", []string{"host"}, nil)
	unloadedDesc = prometheus.NewDesc("paceline_certificate_unloaded",
		"Hosts whose newest certificate this node has failed to load. It serves their previous one, if it has any.", nil, nil)
)

// Describe implements [prometheus.Collector].
func (s *Store) Describe(ch chan<- *prometheus.Desc) {
	ch <- expiryDesc
	ch <- notBeforeDesc
	ch <- unloadedDesc
}

// Collect implements [prometheus.Collector].
func (s *Store) Collect(ch chan<- prometheus.Metric) {
	for host, c := range *s.certificates.Load() {
		ch <- prometheus.MustNewConstMetric(expiryDesc, prometheus.GaugeValue, float64(c.issued.NotAfter.Unix()), host)
		ch <- prometheus.MustNewConstMetric(notBeforeDesc, prometheus.GaugeValue, float64(c.issued.NotBefore.Unix()), host)
	}
	ch <- prometheus.MustNewConstMetric(unloadedDesc, prometheus.GaugeValue, float64(len(*s.failures.Load())))
}
