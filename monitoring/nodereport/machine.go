package nodereport

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
	"github.com/pacelinehq/paceline/monitoring/meter"
)

const (
	// firstMeasurement is the shortest time over which CPU use is averaged, and measureEvery the usual one.
	firstMeasurement = time.Second
	measureEvery     = 10 * time.Second
	// measurementLasts is how long a measurement is reported if the next ones fail.
	measurementLasts = 3 * measureEvery
)

// Machine measures a node's machine. The results stay in memory until a node asks for them.
type Machine struct {
	DataDir string
	// DockerDir returns where Docker keeps its images, or "".
	DockerDir func(context.Context) string
	// PressureAfter is how long a resource must be scarce before that is reported.
	PressureAfter time.Duration
	Log           *slog.Logger

	last atomic.Pointer[measurement]
}

// measurement is what a node last knew of its machine.
type measurement struct {
	machine diagnosis.Machine
	at      time.Time
}

// Run measures until ctx ends.
func (m *Machine) Run(ctx context.Context) {
	gauge := meter.New("/")
	var machine diagnosis.Machine

	for pause := firstMeasurement; async.Sleep(ctx, pause); pause = measureEvery {
		usage, err := gauge.Read(m.DockerDir(ctx))
		if err != nil {
			m.Log.Debug("cannot measure the machine", "error", err)
			continue
		}
		usage.DiskBytes, usage.DiskTotalBytes = meter.Disk(m.DataDir)

		// The cluster's time would jump by the length of an outage when a leader is first heard.
		machine = machine.Observe(usage, time.Now(), m.PressureAfter)
		m.last.Store(&measurement{machine: machine, at: time.Now()})
	}
}

// Recent returns the last measurement in cluster time, or nil if there is no recent one.
func (m *Machine) Recent(clusterTime func() time.Time) *diagnosis.Machine {
	last := m.last.Load()
	if last == nil || time.Since(last.at) > measurementLasts {
		return nil
	}
	return last.machine.In(func(t time.Time) time.Time { return clusterTime().Add(-time.Since(t)) })
}
