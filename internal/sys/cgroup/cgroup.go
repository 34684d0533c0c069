// Package cgroup reads the limits and the usage of control groups, of version 1 or 2.
package cgroup

import (
	"cmp"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// Set has the directories of a process's cgroup and of those above it, by controller. Any of them may have a limit.
// With version 2 of cgroups, all controllers have the same directories.
type Set struct {
	root                             string
	cpu, cpuAccounting, memory, pids []string
}

// Of returns the cgroups of a process, which is a PID or "self". root has proc and sys. There are none on a system without cgroups.
func Of(root, process string) Set {
	mounts := filepath.Join(root, "sys/fs/cgroup")
	dirs := map[string][]string{}
	for line := range strings.Lines(readText(root, "proc", process, "cgroup")) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3) // id:controllers:path
		if len(fields) < 3 {
			continue
		}
		for controller := range strings.SplitSeq(fields[1], ",") { // "" for version 2
			dirs[controller] = ancestors(filepath.Join(mounts, controller), fields[2])
		}
	}

	of := func(controller string) []string {
		if own, isV1 := dirs[controller]; isV1 {
			return own
		}
		return dirs[""]
	}
	return Set{root: root, cpu: of("cpu"), cpuAccounting: of("cpuacct"), memory: of("memory"), pids: of("pids")}
}

// ancestors lists the directories from a mount point down to a cgroup. A container may see only the first, which is its own.
func ancestors(mount, cgroup string) []string {
	dirs := []string{mount}
	for name := range strings.FieldsFuncSeq(cgroup, func(r rune) bool { return r == '/' }) {
		dirs = append(dirs, filepath.Join(dirs[len(dirs)-1], name))
	}
	return dirs
}

// LimitedCPU returns the cgroup with the lowest limit below the machine's cores, and the CPU time that it has used. Without
// such a limit, the directory is empty.
func (s Set) LimitedCPU(machineCores float64) (dir string, cores float64, busy time.Duration) {
	cores, depth := machineCores, 0
	for k, candidate := range s.cpu {
		if limit := cpuLimit(candidate); limit > 0 && limit < cores {
			dir, cores, depth = candidate, limit, k
		}
	}
	if dir == "" {
		return "", 0, 0
	}

	busy = cpuTime(dir)
	if busy == 0 && depth < len(s.cpuAccounting) {
		busy = cpuTime(s.cpuAccounting[depth])
	}
	if busy == 0 { // its use is not accounted
		return "", 0, 0
	}
	return dir, cores, busy
}

// cpuLimit returns the cores that a cgroup may use; 0 if it has no limit.
func cpuLimit(dir string) float64 {
	quota, period, isV2 := strings.Cut(readText(dir, "cpu.max"), " ")
	if !isV2 {
		quota = readText(dir, "cpu.cfs_quota_us")
	}
	if number(quota) <= 0 {
		return 0
	}

	if !isV2 {
		period = readText(dir, "cpu.cfs_period_us")
	}
	return float64(number(quota)) / float64(max(number(period), 1))
}

// LimitedMemory returns the use and the limit of the cgroup with the lowest limit below the machine's memory; 0 if there is none.
func (s Set) LimitedMemory(machineBytes int64) (used, limit int64) {
	dir, limit := "", machineBytes
	for _, candidate := range s.memory {
		if its := memoryLimit(candidate); its > 0 && its < limit {
			dir, limit = candidate, its
		}
	}
	if dir == "" {
		return 0, 0
	}

	stat := readText(dir, "memory.stat")
	cached := cmp.Or(field(stat, "total_inactive_file")+field(stat, "total_active_file"), field(stat, "inactive_file")+field(stat, "active_file"))
	cached += field(stat, "slab_reclaimable")
	return max(memoryUsed(dir)-cached, 0), limit
}

// cpuTime returns the CPU time that a cgroup has used; 0 if its directory does not account that.
func cpuTime(dir string) time.Duration {
	if micros := field(readText(dir, "cpu.stat"), "usage_usec"); micros > 0 {
		return time.Duration(micros) * time.Microsecond
	}
	return time.Duration(number(readText(dir, "cpuacct.usage")))
}

func memoryUsed(dir string) int64 {
	return number(readFirst(dir, "memory.current", "memory.usage_in_bytes"))
}

// memoryLimit returns 0, or more than any machine has, for no limit.
func memoryLimit(dir string) int64 {
	return number(readFirst(dir, "memory.max", "memory.limit_in_bytes"))
}

// readFirst returns the content of the first of some files that a directory has.
func readFirst(dir string, names ...string) string {
	for _, name := range names {
		if text := readText(dir, name); text != "" {
			return text
		}
	}
	return ""
}

// readText returns the content of a file, or "".
func readText(path ...string) string {
	content, _ := os.ReadFile(filepath.Join(path...)) // which files there are depends on the kernel
	return string(content)
}

// field returns the number in the line "NAME NUMBER" of a text, or 0.
func field(text, name string) int64 {
	for line := range strings.Lines(text) {
		if value, found := strings.CutPrefix(line, name+" "); found {
			return number(value)
		}
	}
	return 0
}

// number returns 0 for a text such as "max".
func number(text string) int64 {
	n, _ := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
	return n
}
