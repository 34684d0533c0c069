package diagnosis

import (
	"fmt"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// The codes of the warnings about a machine's resources.
const (
	cpuPressure        = "cpu_pressure"
	memoryPressure     = "memory_pressure"
	descriptorPressure = "descriptor_pressure"
	dockerDiskLow      = "docker_disk_low"
)

// Machine is what a node has measured on its machine. It is immutable.
type Machine struct {
	Usage client.MachineUsage `json:"usage"`
	// Pressure says since when the machine has been short of resources, by the code of the warning.
	Pressure map[string]time.Time `json:"pressure,omitempty"`

	// episodes also has the pressures that have not lasted long enough.
	episodes map[string]episode
}

// episode is a series of measurements above a threshold.
type episode struct {
	first, last time.Time
}

// pressure is one way for a machine to be short of a resource. Its message names the threshold, so that it stays true.
type pressure struct {
	holds   func(client.MachineUsage) bool
	message func(client.MachineUsage) string
	hint    string // NODE is a placeholder
}

const usageHint = "see what its instances use with paceline instance list --node NODE -o wide, and look for other programs on the machine; "

var pressures = map[string]pressure{
	cpuPressure: {
		holds: func(u client.MachineUsage) bool { return u.CPU > busyShare*u.CPUTotal },
		message: func(client.MachineUsage) string {
			return fmt.Sprintf("is short of CPU: over %.0f%% of its capacity is in use, so checks and requests may time out", 100*busyShare)
		},
		hint: usageHint + "limit instances with --cpu, or add a node",
	},
	memoryPressure: {
		holds: func(u client.MachineUsage) bool { return exceeds(u.MemoryBytes, u.MemoryTotalBytes, busyShare) },
		message: func(u client.MachineUsage) string {
			return fmt.Sprintf("is short of memory: over %.0f%% of %s is in use, and the kernel kills instances when it runs out", 100*busyShare, format.Bytes(u.MemoryTotalBytes))
		},
		hint: usageHint + "limit instances with --memory, or add a node",
	},
	descriptorPressure: {
		holds: func(u client.MachineUsage) bool { return exceeds(u.OpenFiles, u.OpenFilesLimit, descriptorShare) },
		message: func(u client.MachineUsage) string {
			return fmt.Sprintf("is short of file descriptors: over %.0f%% of its %d are open", 100*descriptorShare, u.OpenFilesLimit)
		},
		hint: "raise the limit of open files for node NODE (LimitNOFILE in its unit), or find the clients that hold so many connections",
	},
	dockerDiskLow: {
		holds: func(u client.MachineUsage) bool {
			return exceeds(u.DockerDiskBytes, u.DockerDiskTotalBytes, busyShare) && u.DockerDiskTotalBytes-u.DockerDiskBytes < ampleDisk
		},
		message: func(u client.MachineUsage) string {
			return fmt.Sprintf("is short of disk space for Docker: over %.0f%% of %s is in use", 100*busyShare, format.Bytes(u.DockerDiskTotalBytes))
		},
		hint: "remove unused images on node NODE (docker image prune --all), or enlarge that disk",
	},
}

func exceeds(used, total int64, share float64) bool { return float64(used) > share*float64(total) }

// Observe returns the machine after one more measurement. A pressure is reported once every measurement has shown it for
// some time, and never if that is 0.
func (m Machine) Observe(u client.MachineUsage, now time.Time, after time.Duration) Machine {
	next := Machine{Usage: u, Pressure: map[string]time.Time{}, episodes: map[string]episode{}}
	if after == 0 {
		return next
	}

	for code, p := range pressures {
		e := m.episodes[code]
		_, wasReported := m.Pressure[code]
		if p.holds(u) {
			e = episode{first: earliest(e.first, now), last: now}
		} else if !wasReported || now.Sub(e.last) >= reliefAfter {
			continue
		}

		next.episodes[code] = e
		if e.last.Sub(e.first) >= after {
			next.Pressure[code] = e.first
		}
	}
	return next
}

// In returns the machine with its times converted from the clock of its measurements to another one.
func (m Machine) In(convert func(time.Time) time.Time) *Machine {
	converted := &Machine{Usage: m.Usage, Pressure: map[string]time.Time{}}
	for code, since := range m.Pressure {
		converted.Pressure[code] = convert(since)
	}
	return converted
}

// nodePressure reports the pressures whose code is the rule's.
func nodePressure(d *diagnosis) {
	p := pressures[d.rule.Code]
	for n, r := range d.reportingNodes {
		if r.Machine == nil {
			d.markUnknown(n.name)
			continue
		}

		if since, holds := r.Machine.Pressure[d.rule.Code]; holds {
			d.report(n.name, since, strings.ReplaceAll(p.hint, "NODE", n.name), "node %s %s", n.name, p.message(r.Machine.Usage))
		}
	}
}

// reportingNodes yields the nodes that have a recent report. The current rule cannot judge the others, so it marks them as unknown.
func (d *diagnosis) reportingNodes(yield func(*node, Report) bool) {
	for _, n := range d.nodes {
		r, isRecent := d.recentReport(n.name)
		if !isRecent {
			d.markUnknown(n.name)
		} else if !yield(n, r) {
			return
		}
	}
}

// recentReport returns the report of a node that is not down, unless it is too old.
func (d *diagnosis) recentReport(node string) (Report, bool) {
	r, has := d.Reports[node]
	row, isKnown := d.State.Nodes.Get(node)
	return r, has && r.IsRecent(d.Now) && isKnown && row.State != fsm.NodeStateDown
}
