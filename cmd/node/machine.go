package node

import (
	"context"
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

// measurement is what a node last knew of its machine.
type measurement struct {
	machine diagnosis.Machine
	at      time.Time
}

// rootDirReporter is a driver whose engine has a disk of its own.
type rootDirReporter interface {
	RootDir(ctx context.Context) string
}

// measureMachine measures the machine until ctx ends. The results stay in memory until a node asks for them.
func (n *Node) measureMachine(ctx context.Context) {
	m := meter.New("/")
	var machine diagnosis.Machine

	for pause := firstMeasurement; async.Sleep(ctx, pause); pause = measureEvery {
		usage, err := m.Read(n.dockerDir(ctx))
		if err != nil {
			n.log.Debug("cannot measure the machine", "error", err)
			continue
		}
		usage.DiskBytes, usage.DiskTotalBytes = meter.Disk(n.cfg.DataDir)

		// The cluster's time would jump by the length of an outage when a leader is first heard.
		machine = machine.Observe(usage, time.Now(), n.cfg.PressureAfter)
		n.diagnostics.machine.Store(&measurement{machine: machine, at: time.Now()})
	}
}

// dockerDir returns where Docker keeps its images, or "".
func (n *Node) dockerDir(ctx context.Context) string {
	for _, d := range n.drivers {
		if reporter, ok := d.(rootDirReporter); ok {
			return reporter.RootDir(ctx)
		}
	}
	return ""
}

// machine returns the last measurement, or nil if there is no recent one.
func (n *Node) machine() *diagnosis.Machine {
	last := n.diagnostics.machine.Load()
	if last == nil || time.Since(last.at) > measurementLasts {
		return nil
	}
	return last.machine.In(func(t time.Time) time.Time { return n.cluster.Now().Add(-time.Since(t)) })
}

// wallClock returns the time of the machine's clock, which may be wrong.
func (n *Node) wallClock() time.Time {
	if n.env.Clock != nil {
		return n.env.Clock()
	}
	return time.Now()
}
