//go:build linux

package process

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/fsm"
)

// cgroups says where instances can get groups on this machine. All instances
// share one group, so that together they weigh less than the node does, and
// each has its own in it while it runs:
//
//	unified or cpu ─┬─ the node, or the group that its service manager gave it
//	                └─ paceline ─┬─ paceline-<id>
//	                             └─ paceline-<id>
//
// A node that is killed leaves nothing behind but these groups, which its next
// process removes.
type cgroups struct {
	// unified is the parent of the shared group in version 2; otherwise cpu and
	// memory are those of version 1. All are empty where there are no rights,
	// and why says so.
	unified, cpu, memory string
	why                  string
	// pids is where tasks can be limited, in either version; empty without that controller.
	pids string
}

const (
	// cpuPeriod is the period of CPU quotas, in microseconds.
	cpuPeriod = 100_000
	// minQuota is the least quota that the kernel accepts.
	minQuota = 1_000
	// sharedGroup is the group of all instances of the machine, and groupPrefix
	// begins the names of the groups in it.
	sharedGroup = "paceline"
	groupPrefix = "paceline-"
	// sharedWeight and sharedShares are the CPU weight of the shared group in
	// version 2 and 1: half of what the kernel gives any other group.
	sharedWeight = "50"
	sharedShares = "512"
)

// findCgroups looks for a place where this process may limit others.
func findCgroups(config string) *cgroups {
	if config == "off" {
		return &cgroups{why: "disabled in the node's configuration"}
	}
	if config != "" {
		if delegated(config) {
			return unifiedAt(config)
		}
		return &cgroups{why: "no permission to use " + config}
	}
	mounts, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return &cgroups{why: "cgroups are not mounted"}
	}
	self, _ := os.ReadFile("/proc/self/cgroup")
	return chooseCgroups(cgroupDirs(string(mounts), string(self)))
}

// chooseCgroups prefers version 2, in the node's own group or, where the
// service manager has put the node into a leaf, in the parent of that.
func chooseCgroups(dirs map[string]string) *cgroups {
	if own := dirs[""]; own != "" {
		for _, base := range []string{own, filepath.Dir(own)} {
			if delegated(base) {
				return unifiedAt(base)
			}
		}
	}
	c := &cgroups{cpu: writable(dirs["cpu"]), memory: writable(dirs["memory"])}
	if c.cpu == "" && c.memory == "" {
		c.why = "no permission to use cgroups"
	} else if pids := dirs["pids"]; pids != c.cpu && pids != c.memory { // in one hierarchy, a process has only one group
		c.pids = writable(pids)
	}
	return c
}

func unifiedAt(base string) *cgroups {
	c := &cgroups{unified: base}
	if offers(base, "pids") {
		c.pids = base
	}
	return c
}

// cgroupDirs finds the directories of this process's own groups: by
// controller, and "" for version 2.
func cgroupDirs(mountinfo, self string) map[string]string {
	own := map[string]string{}
	for line := range strings.Lines(self) {
		f := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(f) != 3 {
			continue
		}
		for controller := range strings.SplitSeq(f[1], ",") {
			own[controller] = f[2]
		}
	}
	dirs := map[string]string{}
	for _, m := range parseMounts(mountinfo) {
		switch m.kind {
		case "cgroup2":
			dirs[""] = underMount(m.point, m.root, own[""])
		case "cgroup":
			for option := range strings.SplitSeq(m.options, ",") {
				if option == "cpu" || option == "memory" || option == "pids" {
					dirs[option] = underMount(m.point, m.root, own[option])
				}
			}
		}
	}
	return dirs
}

// underMount is the directory of a group in a mount that may show a part of
// the hierarchy only, as in a container.
func underMount(mount, root, group string) string {
	rel := strings.TrimPrefix(group, strings.TrimSuffix(root, "/"))
	dir := filepath.Join(mount, rel)
	if info, err := os.Stat(dir); err == nil && info.IsDir() {
		return dir
	}
	return mount
}

// delegated makes a group of version 2 the parent of instances' groups, if the
// cpu and memory controllers can be had there.
func delegated(base string) bool {
	return offers(base, "cpu") && offers(base, "memory") && setControl(base, "cgroup.subtree_control", controllersBelow(base)) == nil
}

// offers reports whether a group of version 2 has a controller.
func offers(dir, controller string) bool {
	b, _ := os.ReadFile(filepath.Join(dir, "cgroup.controllers"))
	return slices.Contains(strings.Fields(string(b)), controller)
}

// controllersBelow returns the controllers to enable below a delegated group.
func controllersBelow(base string) string {
	if offers(base, "pids") {
		return "+cpu +memory +pids"
	}
	return "+cpu +memory"
}

// writable returns a group of version 1 if groups can be made below it.
func writable(base string) string {
	if base == "" || unix.Access(base, unix.W_OK) != nil {
		return ""
	}
	return base
}

// create makes the groups of an instance and says how it is limited. An
// instance runs without limits rather than not at all; the status says so.
func (c *cgroups) create(id string, r fsm.Resources) (dirs []string, limits string) {
	limits = "cgroup v1"
	if c.unified != "" {
		limits = "cgroup v2"
	}
	if r.CPU == 0 && r.MemoryMiB == 0 {
		limits = "none requested"
	}
	if c.why != "" {
		if limits != "none requested" {
			limits = "none: " + c.why
		}
		return nil, limits
	}
	dirs, err := c.limit(id, r)
	if err != nil {
		removeCgroups(dirs)
		return nil, "none: " + err.Error()
	}
	return dirs, limits
}

func (c *cgroups) limit(id string, r fsm.Resources) ([]string, error) {
	quota := strconv.FormatInt(max(minQuota, int64(r.CPU*cpuPeriod)), 10)
	period := strconv.Itoa(cpuPeriod)
	bytes := strconv.FormatInt(r.MemoryMiB<<20, 10)
	var w controls
	if c.unified != "" {
		dir := w.member(c.unified, id)
		if r.CPU > 0 {
			w.set(dir, "cpu.max", quota+" "+period)
		}
		if r.MemoryMiB > 0 {
			w.set(dir, "memory.max", bytes)
			// Optional: swap accounting and group kills are not everywhere.
			_ = setControl(dir, "memory.swap.max", "0")
			_ = setControl(dir, "memory.oom.group", "1")
		}
		return w.dirs, w.err
	}
	if c.cpu != "" {
		dir := w.member(c.cpu, id)
		if r.CPU > 0 {
			w.set(dir, "cpu.cfs_period_us", period)
			w.set(dir, "cpu.cfs_quota_us", quota)
		}
	} else if r.CPU > 0 {
		return nil, errors.New("no permission to use the cpu cgroup")
	}
	if r.MemoryMiB > 0 {
		if c.memory == "" {
			return w.dirs, errors.New("no permission to use the memory cgroup")
		}
		dir := filepath.Join(c.memory, groupPrefix+id)
		w.dir(dir)
		w.set(dir, "memory.limit_in_bytes", bytes)
	}
	return w.dirs, w.err
}

// controls writes control files until one fails.
type controls struct {
	dirs []string
	err  error
}

func (w *controls) dir(dir string) {
	if w.err == nil {
		w.err = os.Mkdir(dir, 0o755)
		w.dirs = append(w.dirs, dir)
	}
}

// member makes an instance's group in the shared one and returns it. Another
// node of the machine may remove the shared group in between, with its last
// instance.
func (w *controls) member(base, id string) string {
	shared := filepath.Join(base, sharedGroup)
	dir := filepath.Join(shared, groupPrefix+id)
	for range sweepRounds {
		if w.err = share(shared); w.err == nil {
			w.err = os.Mkdir(dir, 0o755)
		}
		if !errors.Is(w.err, os.ErrNotExist) {
			break
		}
	}
	w.dirs = append(w.dirs, dir)
	return dir
}

// sharesCPU reports whether one of an instance's groups is in the shared one.
func sharesCPU(dirs []string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool { return filepath.Base(filepath.Dir(dir)) == sharedGroup })
}

// share makes the group of all instances, if it is not there.
func share(dir string) error {
	if err := os.Mkdir(dir, 0o755); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	if !isUnified(filepath.Dir(dir)) {
		return setControl(dir, "cpu.shares", sharedShares)
	}
	return errors.Join(setControl(dir, "cpu.weight", sharedWeight), setControl(dir, "cgroup.subtree_control", controllersBelow(filepath.Dir(dir))))
}

func (w *controls) set(dir, file, value string) {
	if w.err == nil {
		w.err = setControl(dir, file, value)
	}
}

func setControl(dir, file, value string) error {
	return os.WriteFile(filepath.Join(dir, file), []byte(value), 0o644) //archtest:ok a file of the kernel
}

// isUnified reports whether a group is of version 2.
func isUnified(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "cgroup.controllers"))
	return err == nil
}

// joinAtClone makes a process begin its life in its group, where the kernel
// can do that: in version 2, with the system call clone3.
func (c *cgroups) joinAtClone(attr *syscall.SysProcAttr, dirs []string) (leave func(), err error) {
	if c.unified == "" || len(dirs) != 1 {
		return func() {}, nil
	}
	fd, err := unix.Open(dirs[0], unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open cgroup: %w", err)
	}
	attr.UseCgroupFD, attr.CgroupFD = true, fd
	return func() { _ = unix.Close(fd) }, nil
}

// refusesClone3 reports whether a launch may have failed only because of clone3. Seccomp
// filters return ENOSYS (systemd's RestrictNamespaces) or EPERM (older container runtimes);
// kernels before 5.7 return ENOSYS, E2BIG or EINVAL.
func refusesClone3(err error) bool {
	return isAny(err, unix.ENOSYS, unix.EPERM, unix.E2BIG, unix.EINVAL)
}

// joinAfter moves a process that has just started into its groups, with the
// processes that it has forked meanwhile.
func joinAfter(dirs []string, first int) {
	if len(dirs) == 0 {
		return
	}

	visitSession(first, func(pid int) {
		for _, dir := range dirs {
			join(dir, pid)
		}
	})
}

// visitSession gives each process of a session something that its children inherit. It looks again for those that were
// forked meanwhile.
func visitSession(first int, visit func(pid int)) {
	visited := map[int]bool{}
	pending := []int{first}
	for round := 0; round < sweepRounds && len(pending) > 0; round++ {
		for _, pid := range pending {
			visited[pid] = true
			visit(pid)
		}

		pending = slices.DeleteFunc(pids(), func(pid int) bool {
			session, err := unix.Getsid(pid)
			return err != nil || session != first || visited[pid]
		})
	}
}

// cgroupMembers lists the processes in some groups.
func cgroupMembers(dirs []string) []int {
	var members []int
	for _, dir := range dirs {
		b, _ := os.ReadFile(filepath.Join(dir, "cgroup.procs"))
		for field := range strings.FieldsSeq(string(b)) {
			pid, err := strconv.Atoi(field)
			if err == nil && pid > 1 {
				members = append(members, pid)
			}
		}
	}

	slices.Sort(members)
	return slices.Compact(members) // in version 1, each controller lists them
}

// join moves a process into a group.
func join(dir string, pid int) { _ = setControl(dir, "cgroup.procs", strconv.Itoa(pid)) }

// killCgroups kills every process in some groups.
func killCgroups(dirs []string) {
	for _, dir := range dirs {
		if setExisting(dir, "cgroup.kill", "1") == nil {
			continue
		}
		for range sweepRounds {
			members := cgroupMembers([]string{dir})
			if len(members) == 0 {
				break
			}
			for _, pid := range members {
				_ = unix.Kill(pid, unix.SIGKILL)
			}
		}
	}
}

// setExisting writes a control file that may not be there.
func setExisting(dir, file, value string) error {
	f, err := os.OpenFile(filepath.Join(dir, file), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString(value)
	return errors.Join(err, f.Close())
}

// removeCgroups removes the groups of an ended instance, and the shared group
// with the last. The kernel takes a moment to see that they are empty.
func removeCgroups(dirs []string) {
	for _, dir := range dirs {
		for range sweepRounds {
			if err := unix.Rmdir(dir); err == nil || !errors.Is(err, unix.EBUSY) {
				break
			}
			time.Sleep(5 * time.Millisecond)
		}
	}
	if sharesCPU(dirs) {
		_ = unix.Rmdir(filepath.Dir(dirs[0])) // refused while others are in it
	}
}

// outOfMemory returns the note for an instance of which the kernel has killed a process for lack of memory, or "". The
// kernel also counts the kills when the machine has run out, which no higher limit would prevent.
func outOfMemory(dirs []string) string {
	for _, dir := range dirs {
		if !hasCounted(dir, "memory.events", "oom_kill ") && !hasCounted(dir, "memory.oom_control", "oom_kill ") {
			continue
		}
		if hasCounted(dir, "memory.events", "oom ") || hasCounted(dir, "memory.failcnt", "") || hasCounted(dir, "memory.memsw.failcnt", "") {
			return "exceeded its memory limit"
		}
		return "out of memory"
	}
	return ""
}

// hasCounted reports whether a group's file has a counter above 0 after a prefix.
func hasCounted(dir, file, prefix string) bool {
	b, _ := os.ReadFile(filepath.Join(dir, file))
	for line := range strings.Lines(string(b)) {
		if n, ok := strings.CutPrefix(strings.TrimSpace(line), prefix); ok && n != "0" {
			return true
		}
	}
	return false
}
