// Package meter measures what the programs on a node's machine use. Where a cgroup limits the node, as in a container,
// that cgroup is its machine.
package meter

import (
	"context"
	"errors"
	"path/filepath"
	"time"

	"github.com/shirou/gopsutil/v4/common"
	"github.com/shirou/gopsutil/v4/cpu"
	"github.com/shirou/gopsutil/v4/disk"
	"github.com/shirou/gopsutil/v4/mem"

	"github.com/pacelinehq/paceline/client"
)

// Meter measures one machine. It is not safe for concurrent use.
type Meter struct {
	// files tells gopsutil where /proc is.
	files   context.Context
	cgroups cgroups
	last    cpuTime
}

// cpuTime is a reading of the CPU time that a machine or a cgroup has used, and could have used.
type cpuTime struct {
	// cgroup is empty for the machine.
	cgroup string
	cores  float64
	// busy and elapsed are in seconds, and count from any beginning. elapsed is that of one core.
	busy, elapsed float64
}

// New returns a meter that finds proc and sys below a directory.
func New(root string) *Meter {
	files := context.WithValue(context.Background(), common.EnvKey, common.EnvMap{common.HostProcEnvKey: filepath.Join(root, "proc")})
	m := &Meter{files: files, cgroups: findCgroups(root)}
	m.last, _ = m.readCPU() // without it, the first Read fails
	return m
}

// Read returns the usage now, and that of the CPU since the last call. dockerDir may be empty.
func (m *Meter) Read(dockerDir string) (u client.MachineUsage, err error) {
	now, err := m.readCPU()
	if err != nil {
		return u, err
	}
	before := m.last
	m.last = now
	if before.cores == 0 || before.cgroup != now.cgroup || now.elapsed <= before.elapsed {
		return u, errors.New("there is no earlier reading of the CPU")
	}
	u.CPUTotal = now.cores
	u.CPU = min(max(now.busy-before.busy, 0)/(now.elapsed-before.elapsed), now.cores)

	u.MemoryBytes, u.MemoryTotalBytes, err = m.readMemory()
	if err != nil {
		return u, err
	}
	u.OpenFiles, u.OpenFilesLimit = openFiles()

	if dockerDir == "" {
		return u, nil
	}
	if space, err := disk.Usage(dockerDir); err == nil { // or the engine is on another machine
		u.DockerDiskBytes, u.DockerDiskTotalBytes = int64(space.Total-space.Free), int64(space.Total)
	}
	return u, nil
}

func (m *Meter) readCPU() (cpuTime, error) {
	all, err := cpu.TimesWithContext(m.files, true)
	if err != nil || len(all) == 0 {
		return cpuTime{}, errors.Join(errors.New("cannot read the CPU times"), err)
	}

	machine := cpuTime{cores: float64(len(all))}
	for _, t := range all {
		// A core that the hypervisor has taken away is not available either.
		busy := t.User + t.Nice + t.System + t.Irq + t.Softirq + t.Steal
		machine.busy += busy
		machine.elapsed += (busy + t.Idle + t.Iowait) / machine.cores
	}

	dir, cores, busy := m.cgroups.limitedCPU(machine.cores)
	if dir == "" {
		return machine, nil
	}
	return cpuTime{cgroup: dir, cores: cores, busy: float64(busy) / float64(time.Second), elapsed: machine.elapsed}, nil
}

func (m *Meter) readMemory() (used, total int64, err error) {
	machine, err := mem.VirtualMemoryWithContext(m.files)
	if err != nil {
		return 0, 0, err
	}

	if used, limit := m.cgroups.limitedMemory(int64(machine.Total)); limit > 0 {
		return used, limit, nil
	}
	return int64(machine.Total - machine.Available), int64(machine.Total), nil
}
