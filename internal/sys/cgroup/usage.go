package cgroup

import (
	"cmp"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// Group is one cgroup, with its directory for each controller.
type Group struct {
	cpu, memory, pids string
	machineMemory     int64
}

// Usage is what a cgroup uses, by the definitions of `docker stats`.
type Usage struct {
	// CPU is the time used so far.
	CPU time.Duration
	// Memory leaves out inactive cached files. MemoryLimit is at most the machine's memory.
	Memory, MemoryLimit int64
	Processes           int
}

// Find returns the outermost cgroup of the set that has a text in its name, such as the ID of a container.
// The process may be in one below it. If there is none, or the text is empty, the group cannot be read.
func (s Set) Find(text string) Group {
	named := func(dirs []string) string {
		k := slices.IndexFunc(dirs, func(dir string) bool { return strings.Contains(filepath.Base(dir), text) })
		if k < 0 || text == "" {
			return ""
		}
		return dirs[k]
	}

	_, total, _ := strings.Cut(readText(s.root, "proc/meminfo"), "MemTotal:")
	kiB, _, _ := strings.Cut(total, "kB")
	return Group{cpu: named(s.cpuAccounting), memory: named(s.memory), pids: named(s.pids), machineMemory: number(kiB) << 10}
}

// Read returns what the group uses. It fails if the group is gone, or its CPU time or memory is not accounted.
func (g Group) Read() (u Usage, ok bool) {
	if g.cpu == "" || g.memory == "" {
		return Usage{}, false
	}

	u.CPU = cpuTime(g.cpu)
	used := memoryUsed(g.memory)
	if u.CPU == 0 || used == 0 {
		return Usage{}, false
	}

	stat := readText(g.memory, "memory.stat")
	u.Memory = max(0, used-cmp.Or(field(stat, "total_inactive_file"), field(stat, "inactive_file")))
	u.MemoryLimit = memoryLimit(g.memory)
	if u.MemoryLimit == 0 || u.MemoryLimit > g.machineMemory {
		u.MemoryLimit = g.machineMemory
	}
	if g.pids != "" {
		u.Processes = int(number(readText(g.pids, "pids.current")))
	}
	return u, true
}

// PIDs lists the processes of the group and of the groups below it, except those in a PID namespace that this process cannot see.
func (g Group) PIDs() (pids []int) {
	_ = filepath.WalkDir(g.memory, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Name() == "cgroup.procs" {
			for text := range strings.FieldsSeq(readText(path)) {
				pids = append(pids, int(number(text)))
			}
		}
		return nil // a group may be removed during the walk
	})
	return slices.DeleteFunc(pids, func(pid int) bool { return pid == 0 })
}
