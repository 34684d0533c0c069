package sharding

import (
	"slices"
	"time"

	"github.com/pacelinehq/paceline/sharding/ownership/shardload"
)

const (
	// lastingMinutes is for how many separate minutes a load must last before it moves a shard.
	lastingMinutes = 5
	// forgetAfter is the age at which a minute no longer counts. The minutes need not be adjacent, so a proxy that is
	// silent now and then only delays a move.
	forgetAfter = 2 * lastingMinutes * shardload.Window
)

// minute has the rates of the [shardload.Window] that ended at a time.
type minute struct {
	end   time.Time
	rates map[int]float64
}

// loadHistory has the recent reliable measurements of a keyspace, the newest first. They overlap.
type loadHistory []minute

// with returns the history with a new measurement, and without those that are too old.
func (h loadHistory) with(newest minute) loadHistory {
	h = slices.Concat(loadHistory{newest}, h)

	oldest := newest.end.Add(-forgetAfter)
	if minutes := h.separate(); len(minutes) == lastingMinutes && minutes[lastingMinutes-1].end.After(oldest) {
		oldest = minutes[lastingMinutes-1].end
	}
	return slices.DeleteFunc(h, func(m minute) bool { return m.end.Before(oldest) })
}

// separate returns the newest measurements that are a minute apart, at most lastingMinutes.
func (h loadHistory) separate() (minutes []minute) {
	for _, m := range h {
		isApart := len(minutes) == 0 || minutes[len(minutes)-1].end.Sub(m.end) >= shardload.Window
		if isApart && len(minutes) < lastingMinutes {
			minutes = append(minutes, m)
		}
	}
	return minutes
}

// lastingLoad is the load by which busy owners are relieved.
type lastingLoad struct {
	// medians has each shard's median rate. It decides which shards move.
	medians map[int]float64
	// checks are further rates, by all of which an owner must be busy. The first are those of each minute, so that a
	// hot key's pause moves nothing back. The last has each shard's lowest rate, because successive hot keys often share
	// an owner, and two short bursts of one shard can raise its median.
	checks []map[int]float64
}

// lasting returns the load that has lasted, or nil if the history is too short.
func (h loadHistory) lasting() *lastingLoad {
	minutes := h.separate()
	if len(minutes) < lastingMinutes {
		return nil
	}

	l, lowest := &lastingLoad{medians: map[int]float64{}}, map[int]float64{}
	for _, m := range minutes {
		l.checks = append(l.checks, m.rates)
		for shard := range m.rates {
			if _, isDone := l.medians[shard]; !isDone {
				rates := sortedRates(minutes, shard)
				l.medians[shard], lowest[shard] = rates[len(rates)/2], rates[0]
			}
		}
	}
	l.checks = append(l.checks, lowest)
	return l
}

func sortedRates(minutes []minute, shard int) []float64 {
	rates := make([]float64, len(minutes))
	for n, m := range minutes {
		rates[n] = m.rates[shard]
	}
	slices.Sort(rates)
	return rates
}
