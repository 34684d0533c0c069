// Package meter measures what the programs on a node's machine use. Where a cgroup limits the node, as in a container,
// it reports whichever of the two is closer to its limit: containers of Docker and other programs are outside of it.
package meter

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/shirou/gopsutil/v4/common"
	"github.com/shirou/gopsutil/v4/cpu"
	"github.com/shirou/gopsutil/v4/disk"
	"github.com/shirou/gopsutil/v4/mem"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/sys/cgroup"
)

// Meter measures one machine. It is not safe for concurrent use.
type Meter struct {
	// files tells gopsutil where /proc is.
	files   context.Context
	cgroups cgroup.Set
	// allowed are the names of the cores that this process may use; nil for all.
	allowed map[string]bool
	last    cpuTime
}

// cpuTime is a reading of the CPU time that was used. Times are in seconds, and count from any beginning.
type cpuTime struct {
	elapsed, cores, busy float64
	// cgroup is the directory of the one that limits this process, if any.
	cgroup                  string
	cgroupCores, cgroupBusy float64
}

// New returns a meter that finds proc and sys below a directory.
func New(root string) *Meter {
	files := context.WithValue(context.Background(), common.EnvKey, common.EnvMap{common.HostProcEnvKey: filepath.Join(root, "proc")})
	m := &Meter{files: files, cgroups: cgroup.Of(root, "self"), allowed: allowedCores(root)}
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
	if before.cores != now.cores || now.elapsed <= before.elapsed {
		return u, errors.New("there is no earlier reading of the CPU")
	}
	u.CPU, u.CPUTotal = now.since(before)

	u.MemoryBytes, u.MemoryTotalBytes, err = m.readMemory()
	if err != nil {
		return u, err
	}
	u.OpenFiles, u.OpenFilesLimit = openFiles()

	u.DockerDiskBytes, u.DockerDiskTotalBytes = Disk(dockerDir)
	return u, nil
}

// Disk returns the unavailable space and the size of a directory's file system. Both are 0 if it cannot be seen,
// like the directory of a Docker engine on another machine.
func Disk(dir string) (used, total int64) {
	if dir == "" {
		return 0, 0
	}

	space, err := disk.Usage(dir)
	if err != nil {
		return 0, 0
	}
	return int64(space.Total - space.Free), int64(space.Total)
}

// since returns the busy and all cores of the machine or the cgroup, whichever has used the larger share since a reading.
func (t cpuTime) since(before cpuTime) (busy, cores float64) {
	rate := func(from, to, most float64) float64 { return min(max(to-from, 0)/(t.elapsed-before.elapsed), most) }

	busy = rate(before.busy, t.busy, t.cores)
	if t.cgroup == "" || t.cgroup != before.cgroup {
		return busy, t.cores
	}
	if own := rate(before.cgroupBusy, t.cgroupBusy, t.cgroupCores); own/t.cgroupCores >= busy/t.cores {
		return own, t.cgroupCores
	}
	return busy, t.cores
}

func (m *Meter) readCPU() (cpuTime, error) {
	all, err := cpu.TimesWithContext(m.files, true)
	if m.allowed != nil {
		all = slices.DeleteFunc(all, func(t cpu.TimesStat) bool { return !m.allowed[t.CPU] })
	}
	if err != nil || len(all) == 0 {
		return cpuTime{}, errors.Join(errors.New("cannot read the CPU times"), err)
	}

	now := cpuTime{cores: float64(len(all))}
	for _, t := range all {
		// A core that the hypervisor has taken away is not available either.
		busy := t.User + t.Nice + t.System + t.Irq + t.Softirq + t.Steal
		now.busy += busy
		now.elapsed += (busy + t.Idle + t.Iowait) / now.cores
	}

	dir, cores, busy := m.cgroups.LimitedCPU(now.cores)
	now.cgroup, now.cgroupCores, now.cgroupBusy = dir, cores, busy.Seconds()
	return now, nil
}

// allowedCores reads this process's affinity, such as "0-3,8". It returns nil if there is none.
func allowedCores(root string) map[string]bool {
	status, _ := os.ReadFile(filepath.Join(root, "proc/self/status")) // only Linux has it
	_, rest, found := strings.Cut(string(status), "Cpus_allowed_list:")
	if !found {
		return nil
	}

	allowed := map[string]bool{}
	list, _, _ := strings.Cut(rest, "\n")
	for span := range strings.SplitSeq(list, ",") {
		var first, last int
		_, _ = fmt.Sscanf(span, "%d-%d", &first, &last) // a single core has no last
		for core := first; core <= max(first, last); core++ {
			allowed[fmt.Sprint("cpu", core)] = true
		}
	}
	return allowed
}

// readMemory returns the figures of the machine or the cgroup, whichever is fuller.
func (m *Meter) readMemory() (used, total int64, err error) {
	machine, err := mem.VirtualMemoryWithContext(m.files)
	if err != nil {
		return 0, 0, err
	}
	used, total = int64(machine.Total-machine.Available), int64(machine.Total)

	own, limit := m.cgroups.LimitedMemory(total)
	if limit > 0 && float64(own)/float64(limit) >= float64(used)/float64(total) {
		return own, limit, nil
	}
	return used, total, nil
}
