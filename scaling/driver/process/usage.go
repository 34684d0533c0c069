//go:build unix

package process

import (
	"cmp"
	"time"

	"github.com/pacelinehq/paceline/internal/sys/openfiles"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// sessionUse is what the processes of one session use together.
type sessionUse struct {
	cpu       time.Duration
	rss       int64
	processes int
	pids      []int // only on Linux
}

// usageSample is an earlier look at an instance, which a rate needs.
type usageSample struct {
	at     time.Time
	cpu    time.Duration
	rate   float64
	hasCPU bool
	files  openfiles.Meter
}

// observe turns CPU time into cores used since the last look. Time that goes
// back belongs to a child that nobody waited for; it counts as none.
func (s *usageSample) observe(cpu time.Duration, at time.Time) {
	if at.Sub(s.at) < statsFresh { // CPU time counts in ticks: the rate of a moment would be noise
		return
	}
	if !s.at.IsZero() {
		s.rate = max(0, float64(cpu-s.cpu)) / float64(at.Sub(s.at))
		s.hasCPU = true
	}
	s.at, s.cpu = at, cpu
}

// measure relates what an instance uses to its template, or else to the node's memory. The caller holds i.mu.
func (i *instance) measure(use sessionUse, nodeMemory int64) driver.Usage {
	i.usage.observe(use.cpu, time.Now())
	u := driver.Usage{HasCPU: i.usage.hasCPU, Cores: i.usage.rate, RSSBytes: use.rss, Processes: use.processes}
	cores := cmp.Or(i.rec.Resources.CPU, 1)
	u.CPUPercent = i.usage.rate / cores * 100
	limit := cmp.Or(i.rec.Resources.MemoryMiB<<20, nodeMemory)
	if limit > 0 {
		u.MemoryPercent = float64(use.rss) / float64(limit) * 100
	}
	return u
}
