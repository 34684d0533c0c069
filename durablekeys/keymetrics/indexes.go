package keymetrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/durablekeys"
)

var (
	indexEntries = prometheus.NewDesc("paceline_index_entries",
		"Entries of all of a group's indexes, in the shards that this node leads. The sum over the nodes counts each once.", []string{"group"}, nil)
	indexBytes = prometheus.NewDesc("paceline_index_bytes", "About the size of one copy of those entries.", []string{"group"}, nil)
)

// IndexMeasurer is what [Indexes] needs of the store.
type IndexMeasurer interface {
	// MeasureIndexes returns, by group, the index entries in the shards that this node leads.
	MeasureIndexes() map[string]durablekeys.Size
}

// Indexes exports the size of indexes. No label has the name of one, because programs can compute those.
type Indexes struct{ Store IndexMeasurer }

// Describe implements [prometheus.Collector].
func (Indexes) Describe(out chan<- *prometheus.Desc) {
	out <- indexEntries
	out <- indexBytes
}

// Collect implements [prometheus.Collector].
func (c Indexes) Collect(out chan<- prometheus.Metric) {
	for group, size := range c.Store.MeasureIndexes() {
		out <- prometheus.MustNewConstMetric(indexEntries, prometheus.GaugeValue, float64(size.Count), group)
		out <- prometheus.MustNewConstMetric(indexBytes, prometheus.GaugeValue, float64(size.Bytes), group)
	}
}
