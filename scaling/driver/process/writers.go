//go:build linux

package process

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/scaling/driver"
)

// instancesOn returns the instances that mount any of some volumes, and still have processes.
func (d *Driver) instancesOn(volumes []driver.Volume) []*instance {
	d.mu.Lock()
	all := slices.Collect(maps.Values(d.instances))
	d.mu.Unlock()

	return slices.DeleteFunc(all, func(i *instance) bool {
		return !i.launched() || !i.mountsAny(volumes) || (i.over() && !d.hasSurvivors(i))
	})
}

// writersAmong returns those of some processes that may write to some volumes, parents before their children: the
// processes of instances and of their consoles, strays, and all their descendants.
func (d *Driver) writersAmong(all []procStat, volumes []driver.Volume) []procStat {
	dirs := resolvedDirs(volumes)
	workDirs := slices.Clone(dirs)

	var tests []func(procStat) bool
	for _, i := range d.instancesOn(volumes) {
		tests = append(tests, i.membership())
		if home, err := filepath.EvalSymlinks(homeOf(i.dir)); err == nil {
			workDirs = append(workDirs, home+"/")
		}
	}

	// A neighbor may have a descriptor for each of very many connections.
	sessions, members := d.neighborsOf(volumes)
	tests = append(tests, func(p procStat) bool {
		isNeighbor := sessions[p.session] || members[p.pid]
		return !isNeighbor && d.isStartedLikeInstance(p.pid) && (worksIn(p.pid, workDirs) || writesIn(p.pid, dirs))
	})

	children := map[int][]procStat{}
	all = slices.DeleteFunc(slices.Clone(all), func(p procStat) bool { return p.pid == os.Getpid() })
	for _, p := range all {
		children[p.ppid] = append(children[p.ppid], p)
	}

	var writers []procStat
	var visit func(p procStat, isWriter bool)
	visit = func(p procStat, isWriter bool) {
		isWriter = isWriter || slices.ContainsFunc(tests, func(test func(procStat) bool) bool { return test(p) })
		if isWriter {
			writers = append(writers, p)
		}
		for _, child := range children[p.pid] {
			visit(child, isWriter)
		}
	}
	for _, p := range eldest(all) {
		visit(p, false)
	}
	return writers
}

// neighborsOf returns the sessions of the running instances that mount none of some volumes, and the members of their cgroups.
func (d *Driver) neighborsOf(volumes []driver.Volume) (sessions, members map[int]bool) {
	sessions, members = map[int]bool{}, map[int]bool{}
	for _, i := range d.live() {
		if i.mountsAny(volumes) {
			continue
		}

		r := i.record()
		sessions[r.PID] = r.ownsSession()
		for _, pid := range cgroupMembers(r.Cgroup) {
			members[pid] = true
		}
	}
	return sessions, members
}

// membership returns the test for the processes that belong to an instance now, whatever their parents are.
func (i *instance) membership() func(procStat) bool {
	r := i.record()
	members, marked, output := cgroupMembers(r.Cgroup), marks(i.dir, i.id), outputPath(i.dir)

	var sessions []int
	if r.ownsSession() {
		sessions = append(sessions, r.PID)
	}

	i.consoles.mu.Lock()
	for _, s := range i.consoles.execs {
		sessions = append(sessions, s.first.pid)
	}
	i.consoles.mu.Unlock()

	return func(p procStat) bool {
		return slices.Contains(sessions, p.session) || slices.Contains(members, p.pid) || r.hasMarked(p.pid, marked) || writesTo(p.pid, output)
	}
}

// isStartedLikeInstance reports whether a process has the user and the no_new_privs of instances.
func (d *Driver) isStartedLikeInstance(pid int) bool {
	proc := "/proc/" + strconv.Itoa(pid)

	var st unix.Stat_t
	if unix.Stat(proc, &st) != nil || int(st.Uid) != d.cfg.user().uid {
		return false
	}

	status, err := os.ReadFile(proc + "/status")
	return !errors.Is(err, fs.ErrNotExist) && !strings.Contains(string(status), "\nNoNewPrivs:\t0\n")
}

// worksIn reports whether a process has its working directory in one of some.
func worksIn(pid int, dirs []string) (is bool) {
	proc := "/proc/" + strconv.Itoa(pid)
	_ = asOwner(proc, func() (err error) {
		is, err = leadsInto(proc+"/cwd", dirs)
		return err
	})
	return is
}

// writesIn reports whether a process has a file in one of some directories open for writing.
func writesIn(pid int, dirs []string) (is bool) {
	proc := "/proc/" + strconv.Itoa(pid)
	_ = asOwner(proc, func() error {
		descriptors, err := os.ReadDir(proc + "/fd")
		for _, fd := range descriptors {
			isInside, err := leadsInto(proc+"/fd/"+fd.Name(), dirs)
			if errors.Is(err, fs.ErrPermission) {
				return err // so that it is tried as the owner
			}
			if isInside && isOpenForWriting(fd) {
				is = true
				return nil
			}
		}
		return err
	})
	return is
}

func isOpenForWriting(fd fs.DirEntry) bool {
	link, err := fd.Info()
	return err == nil && link.Mode()&0o200 != 0
}

func leadsInto(link string, dirs []string) (bool, error) {
	to, err := os.Readlink(link)
	return err == nil && slices.ContainsFunc(dirs, func(dir string) bool { return strings.HasPrefix(to+"/", dir) }), err
}
